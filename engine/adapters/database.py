"""Store the engine's records in SQLite.

A single thread performs all writes. Changes that arrive while it is busy are committed together
(group commit), so starting a hundred containers concurrently costs only a few transactions. A
transaction with a change that `needs_sync` ends with an fsync of the write-ahead log. Other
transactions survive a process crash; a power loss may lose them, but never applies them partially.

Each record is a JSON-encoded Struct from api/ or engine/. Only its kind and key have their own
columns, because the database is read once at startup, and all queries are served from memory.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import sqlite3
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

import structlog
from sqlalchemy import (
    Column,
    Connection,
    LargeBinary,
    MetaData,
    String,
    Table,
    bindparam,
    delete,
    inspect,
    select,
)
from sqlalchemy.dialects.sqlite import insert
from sqlalchemy.exc import OperationalError, SQLAlchemyError

from engine.adapters.filesystems import sync_filesystems
from engine.adapters.lost_records import CONSENT_FILE, LossGuard
from engine.ports.records import RecordChange, RecordKind
from skep.api.errors import Internal
from skep.process.sqlite import (
    Migration,
    NewerSchema,
    describe_error,
    find_corruption,
    migrate,
    open_database,
)

log = structlog.get_logger(__name__)

_RESERVE_BYTES = 1 << 20
_MIN_FREE_FACTOR = 8  # allocate only if the free space is at least this many times the reserve

METADATA = MetaData()

RECORDS = Table(
    "records",
    METADATA,
    Column("kind", String, primary_key=True),
    Column("key", String, primary_key=True),
    Column("document", LargeBinary, nullable=False),
    sqlite_with_rowid=False,
)

_PRAGMAS = (
    "busy_timeout = 5000",
    "journal_mode = WAL",
    "synchronous = NORMAL",
    "wal_autocheckpoint = 2000",
    "cache_size = -4000",
)
_INSERT = insert(RECORDS)
_UPSERT = _INSERT.on_conflict_do_update(
    index_elements=RECORDS.primary_key, set_={"document": _INSERT.excluded.document}
)
_DELETE = delete(RECORDS).where(
    RECORDS.c.kind == bindparam("kind"), RECORDS.c.key == bindparam("key")
)


class DatabaseTexts(NamedTuple):
    """A database's name in errors, and the steps that follow the removal of a damaged file."""

    name: str
    recovery: str


_ENGINE_TEXTS = DatabaseTexts(
    name="the engine's database",
    recovery=f"create the empty files engine.db and {CONSENT_FILE} there. The daemon then starts "
    "with its local volumes, but deletes all containers, images and networks",
)


class DiskReserve:
    """A preallocated 1 MiB file, so that objects can still be removed when the disk is full.

    A removal must be written to the database first, which itself needs space. The reserve is
    released when a write fails with a full disk, and allocated again once enough space is free.
    Not thread-safe.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._is_allocated = False

    def allocate(self) -> None:
        """Allocate the reserve, if it is missing and the disk has enough space; never raises."""
        if self._is_allocated:
            return
        with contextlib.suppress(OSError):
            disk = os.statvfs(self._path.parent)
            if (
                disk.f_bavail * disk.f_frsize < _RESERVE_BYTES * _MIN_FREE_FACTOR
                and not self._path.exists()
            ):
                return
            fd = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.posix_fallocate(fd, 0, _RESERVE_BYTES)
            finally:
                os.close(fd)
            self._is_allocated = True

    def release(self) -> bool:
        """Delete the reserve file, even if an earlier process created it; False if none exists."""
        self._is_allocated = False
        try:
            self._path.unlink()
        except OSError:
            return False
        return True


def _only_adds_images(changes: Sequence[RecordChange]) -> bool:
    """Return whether changes add an image or a tag. They free nothing, so they get no reserve.

    A swarm's node makes such changes on its own, and would spend the reserve before any removal.
    """
    return all(change.document is not None for change in changes) and any(
        change.kind in ("image", "kept image", "image use") for change in changes
    )


def _create_records(connection: Connection) -> None:
    """Version 1: one table of documents."""
    RECORDS.create(connection, checkfirst=True)


MIGRATIONS: Sequence[Migration] = (_create_records,)


class DatabaseRecords:
    """Implements `Records`; created by `open_records`, closed by `close`."""

    def __init__(
        self,
        path: Path,
        connection: Connection,
        executor: ThreadPoolExecutor,
        file_directories: Sequence[Path],
        texts: DatabaseTexts,
        guard: LossGuard | None,
    ) -> None:
        self._guard = guard
        self._texts = texts
        self._file_directories = file_directories
        self._synchronous = "NORMAL"
        self._path = path
        self._connection = connection
        self._executor = executor
        self._reserve = DiskReserve(Path(f"{path}-reserve"))
        self._pending_writes: list[tuple[Sequence[RecordChange], asyncio.Future[None]]] = []
        self._writer: asyncio.Task[None] | None = None

    async def load(self, kind: RecordKind) -> dict[str, bytes]:
        """Return all documents of a kind, by key. Errors: Internal."""
        return await asyncio.get_running_loop().run_in_executor(self._executor, self._load, kind)

    async def apply(self, changes: Sequence[RecordChange]) -> None:
        """Write all changes in one transaction, in call order. Errors: Internal.

        Cancelling the caller does not cancel the write.
        """
        if not changes:
            return
        committed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._pending_writes.append((changes, committed))
        if self._writer is None:
            self._writer = asyncio.create_task(self._drain(), name="records.writer")
        await committed

    async def sync_files(self) -> None:
        """Flush blobs and layers to disk, before a record refers to them. Errors: Internal."""
        try:
            # Not in the writer's thread: this may take seconds, and other records must not wait.
            await asyncio.to_thread(sync_filesystems, *self._file_directories)
        except OSError as error:
            raise Internal(f"cannot write {error.filename} to disk: {error.strerror}") from error

    async def close(self) -> None:
        """Finish pending writes and close the file. Idempotent."""
        while self._writer is not None:
            await asyncio.wait([self._writer])
        await asyncio.to_thread(self._close)

    async def _drain(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            while self._pending_writes:
                batch, self._pending_writes = self._pending_writes, []
                changes = [change for write_changes, _ in batch for change in write_changes]
                failure: Internal | None = None
                try:
                    await loop.run_in_executor(self._executor, self._write, changes)
                except Internal as error:
                    failure = error
                for _, committed in batch:
                    _resolve_future(committed, failure)
        finally:
            self._writer = None

    def _load(self, kind: RecordKind) -> dict[str, bytes]:
        query = select(RECORDS.c.key, RECORDS.c.document).where(RECORDS.c.kind == kind)
        try:
            with self._connection.begin():
                return {row.key: row.document for row in self._connection.execute(query)}
        except SQLAlchemyError as error:
            raise _translate_error(self._path, self._texts, error) from error

    def _write(self, changes: Sequence[RecordChange]) -> None:
        """Commit the changes; if the disk is full, release the reserved space and retry."""
        try:
            try:
                self._commit(changes)
            except OperationalError as error:
                may_retry = _is_disk_full(error) and not _only_adds_images(changes)
                if not (may_retry and self._reserve.release()):
                    raise
                log.warning("records.disk_full", path=str(self._path))
                self._commit(changes)
        except SQLAlchemyError as error:
            raise _translate_error(self._path, self._texts, error) from error
        self._reserve.allocate()

    def _commit(self, changes: Sequence[RecordChange]) -> None:
        """Commit the changes atomically; consecutive upserts or deletes share one statement."""
        needs_sync = any(change.needs_sync for change in changes)
        synchronous, guard = ("FULL", self._guard) if needs_sync else ("NORMAL", None)
        with self._connection.begin():
            # SQLite begins the transaction at the first write, so the pragma is still allowed here.
            if synchronous != self._synchronous:
                self._connection.exec_driver_sql(f"PRAGMA synchronous = {synchronous}")
                self._synchronous = synchronous
            for is_delete, group in groupby(changes, lambda change: change.document is None):
                rows = [
                    {"kind": change.kind, "key": change.key, "document": change.document}
                    for change in group
                ]
                self._connection.execute(_DELETE if is_delete else _UPSERT, rows)
            if guard is not None:
                self._connection.exec_driver_sql(f"PRAGMA user_version = {guard.sequence + 1}")
        if guard is not None:
            guard.record_commit()

    def _close(self) -> None:
        self._executor.shutdown(wait=True)
        self._connection.close()
        if self._guard is not None:
            self._guard.close()


async def open_records(
    path: Path,
    file_directories: Sequence[Path] = (),
    texts: DatabaseTexts = _ENGINE_TEXTS,
    guard: LossGuard | None = None,
) -> DatabaseRecords:
    """Open the database; create or migrate it if necessary.

    `file_directories` contain the files that records refer to; `sync_files` flushes them.
    `guard` refuses a database that has lost records.

    Errors:  Internal if the file is corrupt, was written by a newer Skep, or cannot be opened. The
             file is left unchanged, so that its content can still be recovered.
    """
    executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="records")
    try:
        connection = await asyncio.wrap_future(executor.submit(_open, path, texts, guard))
    except BaseException:
        executor.shutdown(wait=False)
        raise
    return DatabaseRecords(path, connection, executor, file_directories, texts, guard)


def _open(path: Path, texts: DatabaseTexts, guard: LossGuard | None) -> Connection:
    try:
        sequence, has_records = _inspect(path, texts)
        if guard is not None:
            guard.check(sequence, has_records=has_records)
        path.parent.mkdir(mode=0o711, parents=True, exist_ok=True)
        path.touch(mode=0o600, exist_ok=True)
        with ExitStack() as on_error:
            connection = on_error.enter_context(open_database(path, "rw", _PRAGMAS))
            migrate(connection, MIGRATIONS)
            on_error.pop_all()
    except NewerSchema as error:
        raise Internal(
            f"{texts.name} has version {error.version}, but this Skep supports up to "
            f"version {len(MIGRATIONS)}: run the newer Skep that wrote it"
        ) from error
    except (SQLAlchemyError, OSError) as error:
        raise _translate_error(path, texts, error) from error
    return connection


def _inspect(path: Path, texts: DatabaseTexts) -> tuple[int, bool]:
    """Check the file; return its last synced transaction's number, and whether it has records.

    Nothing is written: SQLite would delete an empty file's write-ahead log, and apply another's.
    """
    if not path.exists() or not path.stat().st_size:
        return 0, False
    # Only a writer can undo an interrupted creation, which precedes the write-ahead log.
    with open_database(path, "rw" if Path(f"{path}-journal").exists() else "ro") as connection:
        if corruption := find_corruption(connection):
            raise _corruption_error(path, texts, corruption)
        sequence = connection.exec_driver_sql("PRAGMA user_version").scalar_one()
        has_table = inspect(connection).has_table(RECORDS.name)
        return sequence, has_table and bool(connection.scalar(select(RECORDS.c.kind).limit(1)))


def _resolve_future(committed: asyncio.Future[None], failure: Internal | None) -> None:
    if committed.done():  # the caller was cancelled
        return
    if failure is None:
        committed.set_result(None)
    else:
        committed.set_exception(failure)


def _is_disk_full(error: Exception) -> bool:
    return isinstance(error, OperationalError) and (
        getattr(error.orig, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL
    )


def _corruption_error(path: Path, texts: DatabaseTexts, detail: str) -> Internal:
    return Internal(
        f"{texts.name} {path} is damaged ({detail}). Nothing was changed: move it and its -wal and "
        f"-shm files away, and {texts.recovery}"
    )


def _translate_error(path: Path, texts: DatabaseTexts, error: Exception) -> Internal:
    reason = describe_error(error)
    if "malformed" in reason or "not a database" in reason:
        return _corruption_error(path, texts, reason)
    if _is_disk_full(error):
        return Internal(f"no space left on device: {texts.name} {path} cannot grow")
    return Internal(f"{texts.name} {path} failed: {reason}")
