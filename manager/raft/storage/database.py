"""Synchronous access to raft.db: one transaction per call, durable when the call returns.

SQLite in WAL mode with synchronous=FULL: a commit ends with an fsync of the write-ahead log.
Checkpoints run here, because SQLite's own hook ignores a failed fsync. Only one thread may write;
`read_chunk` and `checkpoint` have their own connection for a second thread.

Snapshots are stored in chunks, in the table `piece`. raft_tables.py defines the tables with
SQLAlchemy; the statements here use the sqlite3 driver, which takes a third of the time.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from manager.raft.core.messages import Entry, EntryId
from manager.raft.storage.commit_mark import CommitMark
from manager.raft.storage.interface import StoredSnapshot, WriteBatch
from manager.raft.storage.record_codec import RecordCodec, SnapshotRecord, StateRecord
from skep.process.sqlite import OpenMode, open_database

_INSERT_ENTRY = "INSERT INTO log (position, term, kind, payload, checksum) VALUES (?, ?, ?, ?, ?)"
_UPDATE_STATE = "UPDATE state SET payload = ?, checksum = ? WHERE id = 1"
_INSERT_SNAPSHOT = "INSERT INTO snapshot (handle, payload, checksum) VALUES (?, ?, ?)"
_INSERT_CHUNK = "INSERT INTO piece (handle, number, payload, checksum) VALUES (?, ?, ?, ?)"
_SELECT_CHUNK = "SELECT payload, checksum FROM piece WHERE handle = ? AND number = ?"
_SELECT_ENTRIES = (
    "SELECT position, term, kind, payload, checksum FROM log WHERE position > ? "
    "ORDER BY position LIMIT ?"
)
_SELECT_NEXT_CHUNK = (
    "SELECT handle, number, payload, checksum FROM piece WHERE (handle, number) > (?, ?) "
    "ORDER BY handle, number LIMIT 1"
)
_SELECT_SNAPSHOT = "SELECT payload, checksum FROM snapshot WHERE handle = ?"
_UPDATE_ENTRY = "UPDATE log SET payload = ?, checksum = ? WHERE position = ?"
_UPDATE_SNAPSHOT = "UPDATE snapshot SET payload = ?, checksum = ? WHERE handle = ?"
_UPDATE_CHUNK = "UPDATE piece SET payload = ?, checksum = ? WHERE handle = ? AND number = ?"
# Position of the payload in a row of `_INSERT_ENTRY` and `_SELECT_ENTRIES`.
_PAYLOAD_COLUMN: Final = 3
_CHECKPOINT_BYTES = 4 << 20
_PAGE_BYTES = 4096
_JOURNAL_LIMIT_BYTES = 16 << 20
_PRAGMAS = (
    "journal_mode = WAL",
    "synchronous = FULL",
    "wal_autocheckpoint = 0",
    f"journal_size_limit = {_JOURNAL_LIMIT_BYTES}",
    "busy_timeout = 5000",
    "cache_size = -1000",  # small, since written pages are rarely read again
)


class RaftFile:
    """An open raft.db. raft_open.py creates the instance after verifying the file's content."""

    def __init__(
        self,
        writer: sqlite3.Connection,
        reader: sqlite3.Connection,
        codec: RecordCodec,
        mark: CommitMark,
        state: StateRecord,
    ) -> None:
        self._writer = writer
        self._reader = reader
        self._codec = codec
        self._mark = mark
        self._state = state
        self._wal_bytes = 0  # an estimate of the bytes written since the last checkpoint

    @property
    def is_checkpoint_due(self) -> bool:
        """Whether the write-ahead log is large enough for a checkpoint."""
        return self._wal_bytes >= _CHECKPOINT_BYTES

    def write(self, batch: WriteBatch) -> None:
        """Write a batch in one transaction."""
        state = self._state
        with self._writer:
            if batch.snapshot is not None:
                state = self._replace_log(state, batch.snapshot)
            if batch.entries:
                state = self._append(state, batch.entries)
            if batch.hard_state is not None:
                state = replace(state, hard_state=batch.hard_state)
            state = self._put_state(state)
        self._on_commit(state)

    def write_chunk(self, handle: int, number: int, chunk: bytes) -> None:
        """Store a chunk of a staged snapshot."""
        payload, checksum = self._codec.seal_chunk(handle, number, chunk)
        with self._writer:
            self._writer.execute(_INSERT_CHUNK, (handle, number, payload, checksum))
        self._wal_bytes += len(payload) + _PAGE_BYTES

    def save_snapshot(self, snapshot: StoredSnapshot) -> bool:
        """Commit the staged snapshot; return False if a newer one has already replaced the log."""
        if snapshot.meta.index < self._state.start_index:
            return False
        with self._writer:
            state = self._put_state(self._put_snapshot(self._state, snapshot))
        self._on_commit(state)
        return True

    def compact(self, index: int) -> None:
        """Delete the entries up to an index, unless a received snapshot has replaced the log."""
        if index <= self._state.start_index:
            return
        with self._writer:
            (term,) = self._writer.execute(
                "SELECT term FROM log WHERE position = ?", (index,)
            ).fetchone()
            self._writer.execute("DELETE FROM log WHERE position <= ?", (index,))
            state = self._put_state(replace(self._state, start_index=index, start_term=term))
        self._on_commit(state)

    def reseal_entries(self, after: int, count: int) -> int | None:
        """Re-encrypt up to `count` entries after index `after` with the newest key.

        Returns the index of the last re-encrypted entry, or None if there were no entries.
        """
        with self._writer:
            rows = self._writer.execute(_SELECT_ENTRIES, (after, count)).fetchall()
            if not rows:
                return None
            for row in rows:
                entry = self._codec.open_entry(*row)
                index, _term, _kind, payload, checksum = self._codec.seal_entry(entry)
                self._writer.execute(_UPDATE_ENTRY, (payload, checksum, index))
            state = self._put_state(self._state)
        self._on_commit(state)
        self._wal_bytes += sum(len(row[_PAYLOAD_COLUMN]) for row in rows)
        return int(rows[-1][0])

    def reseal_snapshot(self) -> None:
        """Re-encrypt the snapshot's header with the newest key."""
        handle = self._state.snapshot
        with self._writer:
            if row := self._writer.execute(_SELECT_SNAPSHOT, (handle,)).fetchone():
                record = self._codec.open_snapshot(handle, *row)
                sealed = self._codec.seal_snapshot(handle, record)
                self._writer.execute(_UPDATE_SNAPSHOT, (*sealed, handle))
            state = self._put_state(self._state)
        self._on_commit(state)

    def reseal_chunk(self, after: tuple[int, int]) -> tuple[int, int] | None:
        """Re-encrypt the next chunk after (handle, number) with the newest key.

        Returns its handle and number, None if there is none. Includes chunks of staged snapshots,
        which may have been started with an older key.
        """
        with self._writer:
            row = self._writer.execute(_SELECT_NEXT_CHUNK, after).fetchone()
            if row is None:
                return None
            handle, number, *old_record = row
            chunk = self._codec.open_chunk(handle, number, *old_record)
            sealed = self._codec.seal_chunk(handle, number, chunk)
            self._writer.execute(_UPDATE_CHUNK, (*sealed, handle, number))
        self._wal_bytes += len(chunk)
        return handle, number

    def delete_chunks(self, handle: int, count: int) -> bool:
        """Delete up to `count` chunks of a handle; return whether there may be more."""
        assert handle != self._state.snapshot, "cannot drop the current snapshot"
        with self._writer:
            deleted = self._writer.execute(
                "DELETE FROM piece WHERE handle = ? AND number IN "
                "(SELECT number FROM piece WHERE handle = ? ORDER BY number LIMIT ?)",
                (handle, handle, count),
            ).rowcount
        self._wal_bytes += _PAGE_BYTES
        return deleted == count

    def read_chunk(self, handle: int, number: int) -> bytes:
        """Return a snapshot chunk. Errors: LookupError, CorruptRecord, DecryptionFailed."""
        row = self._reader.execute(_SELECT_CHUNK, (handle, number)).fetchone()
        if row is None:
            raise LookupError(handle, number)
        return self._codec.open_chunk(handle, number, *row)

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
        """Close the file, which also merges the write-ahead log."""
        self._reader.close()
        self._writer.close()
        self._mark.close()

    def _checkpoint(self, connection: sqlite3.Connection, mode: str) -> None:
        self._wal_bytes = 0
        connection.execute(f"PRAGMA wal_checkpoint({mode})").fetchall()
        self._mark.sync()

    def _append(self, state: StateRecord, entries: Sequence[Entry]) -> StateRecord:
        first, last = entries[0].index, entries[-1]
        assert state.start_index < first <= state.last_index + 1, "entries leave a gap in the log"
        if first <= state.last_index:
            self._writer.execute("DELETE FROM log WHERE position >= ?", (first,))
        rows = [self._codec.seal_entry(entry) for entry in entries]
        self._writer.executemany(_INSERT_ENTRY, rows)
        self._wal_bytes += sum(len(row[_PAYLOAD_COLUMN]) for row in rows) + _PAGE_BYTES
        return replace(state, last_index=last.index, last_term=last.term)

    def _replace_log(self, state: StateRecord, snapshot: StoredSnapshot) -> StateRecord:
        last = EntryId(index=snapshot.meta.index, term=snapshot.meta.term)
        self._writer.execute("DELETE FROM log")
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
        payload, checksum = self._codec.seal_snapshot(snapshot.handle, record)
        self._writer.execute("DELETE FROM snapshot")
        self._writer.execute(_INSERT_SNAPSHOT, (snapshot.handle, payload, checksum))
        return replace(state, snapshot=snapshot.handle)

    def _put_state(self, state: StateRecord) -> StateRecord:
        state = replace(state, sequence=state.sequence + 1)
        self._writer.execute(_UPDATE_STATE, self._codec.seal_state(state))
        return state

    def _on_commit(self, state: StateRecord) -> None:
        self._state = state
        self._mark.write(state.sequence)
        self._wal_bytes += 2 * _PAGE_BYTES


def connect(path: Path, mode: OpenMode) -> sqlite3.Connection:
    """Open the file. The mode "ro" leaves even a damaged write-ahead log unchanged."""
    return open_database(path, mode, () if mode == "ro" else _PRAGMAS)
