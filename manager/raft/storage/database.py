"""Synchronous access to raft.db: one transaction per call, durable when the call returns.

SQLite runs in WAL mode with synchronous=FULL, so each commit fsyncs the write-ahead log.
Checkpoints are explicit, because SQLite's auto-checkpoint ignores fsync errors. Only one thread
writes; `read_chunk` and `checkpoint` run on a reader thread, with a separate connection.

"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace
from sqlalchemy import (
    ColumnElement,
    Connection,
    and_,
    bindparam,
    delete,
    insert,
    select,
    tuple_,
    update,
)
from sqlalchemy.dialects import sqlite

from manager.raft.core.messages import Entry, EntryId
from manager.raft.storage.interface import StoredSnapshot, WriteBatch
from manager.raft.storage.record_codec import RecordCodec, SnapshotRecord, StateRecord
from manager.raft.storage.tables import CHUNK, LOG, SNAPSHOT, STATE
from skep.process.commit_mark import CommitMark
from skep.process.disk_probe import NO_SPACE_ERRNOS, PROCESS_ERRNOS, ProbeFile

# Every write runs these two statements, so they are precompiled for the DB-API driver.
_DIALECT = sqlite.dialect(paramstyle="named")
_INSERT_ENTRIES = str(insert(LOG).compile(dialect=_DIALECT))
_UPDATE_STATE = str(
    update(STATE)
    .where(STATE.c.id == bindparam("row"))
    .compile(dialect=_DIALECT, column_keys=["payload", "checksum"])
)

_CHECKPOINT_BYTES = 4 << 20
_PAGE_BYTES = 4096
_JOURNAL_LIMIT_BYTES = 16 << 20
WRITE_PRAGMAS = (
    "journal_mode = WAL",
    "synchronous = FULL",
    "wal_autocheckpoint = 0",
    f"journal_size_limit = {_JOURNAL_LIMIT_BYTES}",
    "busy_timeout = 5000",
    "cache_size = -1000",  # small, since written pages are rarely read again
)


class RaftFile:
    """An open raft.db. recovery.py creates the instance after verifying the file's content."""

    def __init__(
        self,
        writer: Connection,
        reader: Connection,
        codec: RecordCodec,
        mark: CommitMark,
        state: StateRecord,
    ) -> None:
        self._writer = writer
        self._reader = reader
        self._codec = codec
        self._mark = mark
        self._probe = ProbeFile(mark.path.parent)
        self._state = state
        self._wal_bytes = 0  # an estimate of the bytes written since the last checkpoint

    @property
    def is_checkpoint_due(self) -> bool:
        """Whether the write-ahead log is large enough for a checkpoint."""
        return self._wal_bytes >= _CHECKPOINT_BYTES

    def write(self, batch: WriteBatch) -> None:
        """Write a batch in one transaction."""
        state = self._state
        with self._writer.begin():
            if batch.snapshot is not None:
                state = self._replace_log(state, batch.snapshot)
            if batch.entries:
                state = self._append(state, batch.entries)
            if batch.hard_state is not None:
                state = replace(state, hard_state=batch.hard_state)
            state = self._put_state(state)
        self._on_commit(state)

    def probe_disk(self) -> None:
        """Make a synced write beside the log, which changes nothing."""
        try:
            self._probe.write()
        except OSError as error:
            if error.errno not in NO_SPACE_ERRNOS | PROCESS_ERRNOS:
                raise
            # The mark needs no new space or descriptor, but its write takes a whole page.
            self._mark.write(self._state.sequence)
            self._mark.sync()

    def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        """Store a chunk of a staged snapshot."""
        sealed = self._codec.seal_chunk(handle, number, chunk)
        with self._writer.begin():
            self._writer.execute(insert(CHUNK), {"handle": handle, "number": number, **sealed})
        self._wal_bytes += len(sealed["payload"]) + _PAGE_BYTES

    def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Commit the staged snapshot; return False if a newer one has already replaced the log."""
        if snapshot.meta.index < self._state.start_index:
            return False
        with self._writer.begin():
            state = self._put_state(self._put_snapshot(self._state, snapshot))
        self._on_commit(state)
        return True

    def compact(self, index: int) -> None:
        """Delete the entries up to an index, unless a received snapshot has replaced the log."""
        if index <= self._state.start_index:
            return
        with self._writer.begin():
            term = self._writer.scalars(select(LOG.c.term).where(LOG.c.position == index)).one()
            self._writer.execute(delete(LOG).where(LOG.c.position <= index))
            state = self._put_state(replace(self._state, start_index=index, start_term=term))
        self._on_commit(state)

    def reseal_entries(self, after: int, count: int) -> int | None:
        """Re-encrypt up to `count` entries after index `after` with the newest key.

        Returns the index of the last re-encrypted entry, or None if there were no entries.
        """
        query = select(LOG).where(LOG.c.position > after).order_by(LOG.c.position).limit(count)
        with self._writer.begin():
            entries = [self._codec.open_entry(*row) for row in self._writer.execute(query).all()]
            if not entries:
                return None
            self._writer.execute(
                update(LOG).where(LOG.c.position == bindparam("index")),
                [{"index": entry.index, **self._codec.seal_entry(entry)} for entry in entries],
            )
            state = self._put_state(self._state)
        self._on_commit(state)
        self._wal_bytes += sum(len(entry.data) for entry in entries)
        return entries[-1].index

    def reseal_snapshot(self) -> None:
        """Re-encrypt the snapshot's header with the newest key."""
        handle = self._state.snapshot
        is_current = SNAPSHOT.c.handle == handle
        with self._writer.begin():
            if row := self._writer.execute(select(SNAPSHOT).where(is_current)).first():
                sealed = self._codec.seal_snapshot(handle, self._codec.open_snapshot(*row))
                self._writer.execute(update(SNAPSHOT).where(is_current), sealed)
            state = self._put_state(self._state)
        self._on_commit(state)

    def reseal_chunk(self, after: tuple[int, int]) -> tuple[int, int] | None:
        """Re-encrypt the next chunk after (handle, number) with the newest key.

        Returns its handle and number, None if there is none. Includes chunks of staged snapshots,
        which may have been started with an older key.
        """
        key = (CHUNK.c.handle, CHUNK.c.number)
        query = select(CHUNK).where(tuple_(*key) > after).order_by(*key).limit(1)
        with self._writer.begin():
            row = self._writer.execute(query).first()
            if row is None:
                return None
            handle, number = row.handle, row.number
            chunk = self._codec.open_chunk(*row)
            sealed = self._codec.seal_chunk(handle, number, chunk)
            self._writer.execute(update(CHUNK).where(_is_chunk(handle, number)), sealed)
        self._wal_bytes += len(chunk)
        return handle, number

    def delete_chunks(self, handle: int, count: int) -> bool:
        """Delete up to `count` chunks of a handle; return whether there may be more."""
        assert handle != self._state.snapshot, "cannot drop the current snapshot"
        has_handle = CHUNK.c.handle == handle
        numbers = select(CHUNK.c.number).where(has_handle).order_by(CHUNK.c.number).limit(count)
        with self._writer.begin():
            deleted = self._writer.execute(
                delete(CHUNK).where(has_handle, CHUNK.c.number.in_(numbers))
            ).rowcount
        self._wal_bytes += _PAGE_BYTES
        return deleted == count

    def read_chunk(self, handle: int, number: int) -> bytes:
        """Return a snapshot chunk. Errors: LookupError, CorruptRecord, DecryptionFailed."""
        with self._reader.begin():
            row = self._reader.execute(select(CHUNK).where(_is_chunk(handle, number))).first()
        if row is None:
            raise LookupError(handle, number)
        return self._codec.open_chunk(*row)

    def checkpoint(self) -> None:
        """Copy the write-ahead log's pages into the database.

        Call this on the reader thread. Pages written concurrently are left for `finish_checkpoint`.
        """
        self._checkpoint(self._reader, "PASSIVE")

    def finish_checkpoint(self) -> None:
        """Copy the remaining pages: SQLite reuses the write-ahead log only when none are left."""
        self._checkpoint(self._writer, "PASSIVE")

    def truncate_wal(self) -> None:
        """Copy all pages into the database, and truncate the write-ahead log."""
        self._checkpoint(self._writer, "TRUNCATE")

    def start_index(self) -> int:
        """Return the index of the last compacted entry."""
        return self._state.start_index

    def close(self) -> None:
        """Close the file, which also checkpoints the write-ahead log."""
        self._reader.close()
        self._writer.close()
        self._probe.close()
        self._mark.close()

    def _checkpoint(self, connection: Connection, mode: str) -> None:
        self._wal_bytes = 0
        with connection.begin():
            connection.exec_driver_sql(f"PRAGMA wal_checkpoint({mode})").all()
        self._mark.sync()

    def _append(self, state: StateRecord, entries: Sequence[Entry]) -> StateRecord:
        first, last = entries[0].index, entries[-1]
        assert state.start_index < first <= state.last_index + 1, "entries leave a gap in the log"
        if first <= state.last_index:
            self._writer.execute(delete(LOG).where(LOG.c.position >= first))
        rows: list[dict[str, Any]] = [
            {
                "position": entry.index,
                "term": entry.term,
                "kind": int(entry.kind),
                **self._codec.seal_entry(entry),
            }
            for entry in entries
        ]
        self._writer.exec_driver_sql(_INSERT_ENTRIES, rows)
        self._wal_bytes += sum(len(row["payload"]) for row in rows) + _PAGE_BYTES
        return replace(state, last_index=last.index, last_term=last.term)

    def _replace_log(self, state: StateRecord, snapshot: StoredSnapshot) -> StateRecord:
        last = EntryId(index=snapshot.meta.index, term=snapshot.meta.term)
        self._writer.execute(delete(LOG))
        return replace(
            self._put_snapshot(state, snapshot),
            start_index=last.index,
            start_term=last.term,
            last_index=last.index,
            last_term=last.term,
        )

    def _put_snapshot(self, state: StateRecord, snapshot: StoredSnapshot) -> StateRecord:
        record = SnapshotRecord(
            meta=snapshot.meta,
            encoded_member_table=snapshot.encoded_member_table,
            chunk_count=snapshot.chunk_count,
        )
        sealed = self._codec.seal_snapshot(snapshot.handle, record)
        self._writer.execute(delete(SNAPSHOT))
        self._writer.execute(insert(SNAPSHOT), {"handle": snapshot.handle, **sealed})
        return replace(state, snapshot=snapshot.handle)

    def _put_state(self, state: StateRecord) -> StateRecord:
        state = replace(state, sequence=state.sequence + 1)
        self._writer.exec_driver_sql(_UPDATE_STATE, {"row": 1, **self._codec.seal_state(state)})
        return state

    def _on_commit(self, state: StateRecord) -> None:
        self._state = state
        self._mark.write(state.sequence)
        self._wal_bytes += 2 * _PAGE_BYTES


def _is_chunk(handle: int, number: int) -> ColumnElement[bool]:
    return and_(CHUNK.c.handle == handle, CHUNK.c.number == number)
