"""Asynchronous access to raft.db for the event loop: implements `RaftStorage`.

One thread does all writing, in the order of the calls; another one reads pieces and runs
checkpoints. After a failed write, the content of the disk is unknown. So nothing is retried, and
every waiting caller learns that the manager must stop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from sqlite3 import Error as SqliteError
from typing import TypeVar

import structlog
from sqlalchemy.exc import SQLAlchemyError

from manager.adapters.raft_file import RaftFile
from manager.adapters.raft_open import create_file, has_file, open_file, reason_of
from manager.adapters.raft_records import CorruptRecord, RecordCodec
from manager.adapters.serial_executor import SerialExecutor
from manager.core.raft.messages import EntryId
from manager.ports.cipher import Cipher, DecryptionFailed
from manager.ports.raft_storage import LogDamaged, LogFailed, StoredLog, StoredSnapshot, WriteBatch
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_T = TypeVar("_T")
_COMPACT_STEP = 512
_RESEAL_STEP = 128
_DROP_STEP = 4


class SqliteRaftStorage:
    """Implements `Log`; created by `open_log`, released by `close`."""

    def __init__(self, path: Path, file: RaftFile, executor: SerialExecutor, handle: int) -> None:
        self._path = path
        self._file = file
        self._executor = executor
        self._readers = ThreadPoolExecutor(max_workers=1, thread_name_prefix="raft-read")
        self._next_handle = handle
        self._failure: LogFailed | None = None
        self._is_checkpointing = False
        self._is_closed = False

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        await self._run(partial(self._file.write, batch))
        self._checkpoint_if_due()

    async def stage_snapshot(self) -> int:
        """Return a handle for new pieces."""
        self._next_handle += 1
        return self._next_handle

    async def write_piece(self, handle: int, number: int, piece: bytes) -> None:
        """Store a piece."""
        await self._run(partial(self._file.write_piece, handle, number, piece))
        self._checkpoint_if_due()

    async def drop(self, handle: int) -> None:
        """Delete pieces, a few at a time, so that writes of entries need not wait."""
        while await self._run(partial(self._file.drop, handle, _DROP_STEP)):
            pass

    async def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Make staged pieces the snapshot, unless a received one is newer."""
        return await self._run(partial(self._file.save_snapshot, snapshot))

    async def compact(self, start: EntryId) -> None:
        """Delete entries, some hundred at a time, so that writes of new ones need not wait."""
        while (position := self._file.start_index()) < start.index:
            step = min(position + _COMPACT_STEP, start.index)
            await self._run(partial(self._file.compact, step))

    async def reseal(self) -> None:
        """Encrypt all records with the newest key, a few at a time."""
        position: int | None = 0
        while position is not None:
            position = await self._run(partial(self._file.reseal_entries, position, _RESEAL_STEP))
            self._checkpoint_if_due()
        await self._run(self._file.reseal_snapshot)
        piece: tuple[int, int] | None = (0, 0)
        while piece is not None:
            piece = await self._run(partial(self._file.reseal_piece, piece))
            self._checkpoint_if_due()
        await self._run(self._file.empty_write_ahead_log)

    async def read_piece(self, handle: int, number: int) -> bytes:
        """Return a piece."""
        loop = asyncio.get_running_loop()
        try:
            return await loop.run_in_executor(self._readers, self._file.read_piece, handle, number)
        except (CorruptRecord, DecryptionFailed, SQLAlchemyError) as error:
            raise LogDamaged(f"the raft log {self._path}: {reason_of(error)}") from error

    async def close(self) -> None:
        """Finish the requested writes and close the log."""
        if not self._is_closed:
            self._is_closed = True
            await asyncio.to_thread(self._close)

    def _checkpoint_if_due(self) -> None:
        """Start a checkpoint if one is due, without delaying any write."""
        if self._file.is_checkpoint_due and not self._is_checkpointing and not self._is_closed:
            self._is_checkpointing = True
            self._readers.submit(self._run_checkpoint)

    def _run_checkpoint(self) -> None:
        """Copy pages while writes continue; then copy the rest on the writer thread."""
        if self._try_checkpoint(self._file.checkpoint):
            self._executor.submit(self._finish_checkpoint)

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
        """Run work on the writing thread.

        Errors:  LogFailed, after the first failure for every call.
        """
        return await self._executor.run(partial(self._call_guarded, work))

    def _call_guarded(self, work: Callable[[], _T]) -> _T:
        if self._failure is not None:
            raise self._failure
        try:
            return work()
        except (SQLAlchemyError, SqliteError, OSError, CorruptRecord, DecryptionFailed) as error:
            self._failure = LogFailed(f"the raft log {self._path} failed: {reason_of(error)}")
            raise self._failure from error

    def _close(self) -> None:
        self._readers.shutdown(wait=True)
        self._executor.close()
        self._file.close()


async def create_log(path: Path, cipher: Cipher, raft_id: int) -> None:
    """Create an empty log for a new member.

    Errors:  LogDamaged if there is one already, LogFailed if it cannot be written.
    """
    await finish_in_thread(create_file, path, RecordCodec(cipher), raft_id)


async def has_log(path: Path) -> bool:
    """Return whether there is a log, intact or damaged; ignore an interrupted creation.

    Only for creating members: an existing member must have its log.
    """
    return await asyncio.to_thread(has_file, path)


async def open_log(path: Path, cipher: Cipher) -> tuple[SqliteRaftStorage, StoredLog]:
    """Open a log and return its content. A missing log is an error, never an empty one.

    Errors:  LogDamaged, with the file's name and advice.
    """
    executor = SerialExecutor("raft-log")
    try:
        file, stored = await executor.run(partial(open_file, path, RecordCodec(cipher)))
    except BaseException:
        await asyncio.to_thread(executor.close)
        raise
    return SqliteRaftStorage(path, file, executor, stored.snapshot.handle), stored
