"""The log of consensus on disk, for the event loop: fulfils `Log`.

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
from manager.ports.log import LogDamaged, LogFailed, StoredLog, StoredSnapshot, WriteBatch
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_T = TypeVar("_T")
_COMPACT_STEP = 512
_RESEAL_STEP = 128
_DROP_STEP = 4


class SqliteRaftStorage:
    """Fulfils `Log`; created by `open_log`, ended by `close`."""

    def __init__(self, path: Path, file: RaftFile, lane: SerialExecutor, handle: int) -> None:
        self._path = path
        self._file = file
        self._lane = lane
        self._readers = ThreadPoolExecutor(max_workers=1, thread_name_prefix="raft-read")
        self._next_handle = handle
        self._failure: LogFailed | None = None
        self._is_merging = False
        self._is_closed = False

    async def write(self, batch: WriteBatch) -> None:
        """Write a batch atomically."""
        await self._run(partial(self._file.write, batch))
        self._checkpoint()

    async def stage_snapshot(self) -> int:
        """Return a handle for new pieces."""
        self._next_handle += 1
        return self._next_handle

    async def write_piece(self, handle: int, number: int, piece: bytes) -> None:
        """Store a piece."""
        await self._run(partial(self._file.write_piece, handle, number, piece))
        self._checkpoint()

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
            self._checkpoint()
        await self._run(self._file.reseal_snapshot)
        piece: tuple[int, int] | None = (0, 0)
        while piece is not None:
            piece = await self._run(partial(self._file.reseal_piece, piece))
            self._checkpoint()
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

    def _checkpoint(self) -> None:
        """Start a checkpoint if one is due, without delaying any write."""
        if self._file.is_checkpoint_due and not self._is_merging and not self._is_closed:
            self._is_merging = True
            self._readers.submit(self._merge)

    def _merge(self) -> None:
        """Merge beside the writes, then, between two of them, what they have added meanwhile."""
        if self._has_merged(self._file.checkpoint):
            self._lane.put(self._finish_merge)

    def _finish_merge(self) -> None:
        self._has_merged(self._file.finish_checkpoint)
        self._is_merging = False

    def _has_merged(self, work: Callable[[], None]) -> bool:
        try:
            self._guarded(work)
        except LogFailed:
            return False  # the next write reports the failure
        return True

    async def _run(self, work: Callable[[], _T]) -> _T:
        """Run work on the writing thread.

        Errors:  LogFailed, after the first failure for every call.
        """
        return await self._lane.do(partial(self._guarded, work))

    def _guarded(self, work: Callable[[], _T]) -> _T:
        if self._failure is not None:
            raise self._failure
        try:
            return work()
        except (SQLAlchemyError, SqliteError, OSError, CorruptRecord, DecryptionFailed) as error:
            self._failure = LogFailed(f"the raft log {self._path} failed: {reason_of(error)}")
            raise self._failure from error

    def _close(self) -> None:
        self._readers.shutdown(wait=True)
        self._lane.close()
        self._file.close()


async def create_log(path: Path, cipher: Cipher, raft_id: int) -> None:
    """Create an empty log for a new member.

    Errors:  LogDamaged if there is one already, LogFailed if it cannot be written.
    """
    await finish_in_thread(create_file, path, RecordCodec(cipher), raft_id)


async def has_log(path: Path) -> bool:
    """Return whether there is a log, intact or damaged; ignore an interrupted creation.

    Only for creating members: a former participant must have its log.
    """
    return await asyncio.to_thread(has_file, path)


async def open_log(path: Path, cipher: Cipher) -> tuple[SqliteRaftStorage, StoredLog]:
    """Open a log and return its content. A missing log is an error, never an empty one.

    Errors:  LogDamaged, with the file's name and advice.
    """
    lane = SerialExecutor("raft-log")
    try:
        file, stored = await lane.do(partial(open_file, path, RecordCodec(cipher)))
    except BaseException:
        await asyncio.to_thread(lane.close)
        raise
    return SqliteRaftStorage(path, file, lane, stored.snapshot.handle), stored
