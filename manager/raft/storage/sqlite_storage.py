"""Asynchronous access to raft.db for the event loop: implements `RaftStorage`.

One thread performs all writes, in call order; a second thread reads snapshot chunks and runs WAL
checkpoints. After a failed write, the state on disk is unknown. So nothing is retried, and every
later call raises LogFailed, which stops the manager.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from random import SystemRandom
from threading import Thread
from typing import TypeVar

import structlog
from sqlalchemy.exc import SQLAlchemyError

from manager.raft.core.messages import EntryId
from manager.raft.storage.cipher import Cipher, DecryptionFailed
from manager.raft.storage.database import RaftFile
from manager.raft.storage.interface import (
    LogDamaged,
    LogFailed,
    StoredLog,
    StoredSnapshot,
    WriteBatch,
)
from manager.raft.storage.record_codec import CorruptRecord, RecordCodec
from manager.raft.storage.recovery import create_file, has_database, open_file
from skep.process.sqlite import describe_error
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_T = TypeVar("_T")
_COMPACT_BATCH_SIZE = 128
_RESEAL_BATCH_SIZE = 128
_DELETE_BATCH_SIZE = 4

_RAFT_ID_LIMIT = 1 << 63


class SerialExecutor:
    """Runs jobs in one thread.

    `loop.run_in_executor` has twice the overhead, which every cluster write would pay.
    """

    def __init__(self, name: str) -> None:
        self._jobs: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        self._thread = Thread(target=self._run_jobs, name=name, daemon=True)
        self._thread.start()

    async def run(self, work: Callable[[], _T]) -> _T:
        """Run work and return its result. The work is completed even if the caller is cancelled."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[_T] = loop.create_future()

        def job() -> None:
            try:
                result = work()
            except BaseException as error:
                loop.call_soon_threadsafe(_set_exception, future, error)
            else:
                loop.call_soon_threadsafe(_set_result, future, result)

        self._jobs.put(job)
        return await future

    def submit(self, job: Callable[[], None]) -> None:
        """Queue a job without a result; it must not raise."""
        self._jobs.put(job)

    def close(self) -> None:
        """Wait for all queued jobs, then stop the thread. Call this only once."""
        self._jobs.put(None)  # the sentinel that stops the thread
        self._thread.join()

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            job()


def _set_result(future: asyncio.Future[_T], result: _T) -> None:
    if not future.done():
        future.set_result(result)


def _set_exception(future: asyncio.Future[_T], error: BaseException) -> None:
    if not future.done():
        future.set_exception(error)


class SqliteRaftStorage:
    """Implements `RaftStorage`. Create it with `open_log`, and release it with `close`."""

    def __init__(self, path: Path, file: RaftFile, executor: SerialExecutor, handle: int) -> None:
        self._path = path
        self._file = file
        self._write_executor = executor
        self._read_executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="raft-read")
        self._last_handle = handle
        self._failure: LogFailed | None = None
        self._is_checkpointing = False
        self._is_closed = False

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        await self._run(partial(self._file.write, batch))
        self._checkpoint_if_due()

    async def probe_disk(self) -> None:
        """Make a synced write that changes nothing, and also succeeds on a full disk."""
        await self._run(self._file.probe_disk)

    async def stage_snapshot(self) -> int:
        """Start a new snapshot; return the handle under which to write its chunks."""
        self._last_handle += 1
        return self._last_handle

    async def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        """Store a chunk of a staged snapshot."""
        await self._run(partial(self._file.write_chunk, handle, number, chunk))
        self._checkpoint_if_due()

    async def delete_chunks(self, handle: int) -> None:
        """Delete the chunks of a snapshot, in small batches so that appends are not blocked."""
        while await self._run(partial(self._file.delete_chunks, handle, _DELETE_BATCH_SIZE)):
            pass

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Commit the staged snapshot; return False if a newer one has already replaced the log."""
        return await self._run(partial(self._file.save_snapshot, snapshot))

    async def compact(self, start: EntryId) -> None:
        """Delete the entries up to `start`, in batches so that appends are not blocked."""
        while (compacted_index := self._file.start_index()) < start.index:
            batch_end = min(compacted_index + _COMPACT_BATCH_SIZE, start.index)
            await self._run(partial(self._file.compact, batch_end))

    async def reseal(self) -> None:
        """Re-encrypt all records with the newest key, in batches."""
        last_index: int | None = 0
        while last_index is not None:
            last_index = await self._run(
                partial(self._file.reseal_entries, last_index, _RESEAL_BATCH_SIZE)
            )
            self._checkpoint_if_due()
        await self._run(self._file.reseal_snapshot)
        chunk_key: tuple[int, int] | None = (0, 0)
        while chunk_key is not None:
            chunk_key = await self._run(partial(self._file.reseal_chunk, chunk_key))
            self._checkpoint_if_due()
        await self._run(self._file.truncate_wal)

    async def read_chunk(self, handle: int, number: int) -> bytes:
        """Return a snapshot chunk."""
        loop = asyncio.get_running_loop()
        try:
            return await loop.run_in_executor(
                self._read_executor, self._file.read_chunk, handle, number
            )
        except (CorruptRecord, DecryptionFailed, SQLAlchemyError) as error:
            raise LogDamaged(f"the raft log {self._path}: {describe_error(error)}") from error

    async def close(self) -> None:
        """Finish pending writes and close the log."""
        if not self._is_closed:
            self._is_closed = True
            await asyncio.to_thread(self._close)

    def _checkpoint_if_due(self) -> None:
        """Start a checkpoint if one is due, without delaying any write."""
        if self._file.is_checkpoint_due and not self._is_checkpointing and not self._is_closed:
            self._is_checkpointing = True
            self._read_executor.submit(self._run_checkpoint)

    def _run_checkpoint(self) -> None:
        """Copy pages while writes continue; then copy the rest on the writer thread."""
        if self._try_checkpoint(self._file.checkpoint):
            self._write_executor.submit(self._finish_checkpoint)

    def _finish_checkpoint(self) -> None:
        self._try_checkpoint(self._file.finish_checkpoint)
        self._is_checkpointing = False

    def _try_checkpoint(self, work: Callable[[], None]) -> bool:
        try:
            self._call_guarded(work)
        except LogFailed:
            return False  # the next write reports the failure
        return True

    async def _run(self, work: Callable[[], _T]) -> _T:
        """Run `work` on the writer thread.

        Errors:  LogFailed if this call or any earlier call has failed.
        """
        return await self._write_executor.run(partial(self._call_guarded, work))

    def _call_guarded(self, work: Callable[[], _T]) -> _T:
        if self._failure is not None:
            raise self._failure
        try:
            return work()
        except (SQLAlchemyError, OSError, CorruptRecord, DecryptionFailed) as error:
            self._failure = LogFailed(f"the raft log {self._path} failed: {describe_error(error)}")
            raise self._failure from error

    def _close(self) -> None:
        self._read_executor.shutdown(wait=True)
        self._write_executor.close()
        self._file.close()


async def create_log(path: Path, cipher: Cipher, raft_id: int) -> None:
    """Create an empty log for a new member.

    Errors:  LogDamaged if a log already exists, LogFailed if the file cannot be written.
    """
    await finish_in_thread(create_file, path, RecordCodec(cipher), raft_id)


async def has_log(path: Path) -> bool:
    """Return whether a log exists, even if damaged. A partially created log does not count.

    Use this only when creating a member: for an existing member, a missing log is an error.
    """
    return await asyncio.to_thread(has_database, path)


async def open_log(path: Path, cipher: Cipher) -> tuple[SqliteRaftStorage, StoredLog]:
    """Open a log and return its content. A missing log is an error, and is not treated as empty.

    Errors:  LogDamaged; its message includes the file's path and recovery instructions.
    """
    executor = SerialExecutor("raft-log")
    try:
        file, stored = await executor.run(partial(open_file, path, RecordCodec(cipher)))
    except BaseException:
        await asyncio.to_thread(executor.close)
        raise
    return SqliteRaftStorage(path, file, executor, stored.snapshot.handle), stored


class SqliteLogFiles:
    """Implements `RaftLogFiles`."""

    async def create(self, path: Path, cipher: Cipher) -> None:
        """Create an empty log with a random Raft id."""
        await create_log(path, cipher, SystemRandom().randrange(1, _RAFT_ID_LIMIT))

    exists = staticmethod(has_log)
    open = staticmethod(open_log)
