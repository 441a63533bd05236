"""Create raft.db, or open it and check its content.

An inconsistent file is rejected, with an error that names it and gives advice. A log that loses
acknowledged entries breaks consensus for the whole cluster, while one missing manager does not.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from sqlite3 import Connection
from sqlite3 import Error as SqliteError
from typing import Final

import msgspec

from manager.raft.core.messages import Entry, EntryId
from manager.raft.storage.cipher import DecryptionFailed
from manager.raft.storage.commit_mark import CommitMark, MarkDamaged, MarkLocked, create_mark
from manager.raft.storage.database import RaftFile, connect
from manager.raft.storage.interface import LogDamaged, LogFailed, StoredLog, StoredSnapshot
from manager.raft.storage.record_codec import CorruptRecord, RecordCodec, StateRecord
from skep.process.atomic_files import fsync_paths
from skep.process.lazy_imports import lazy_imports

with lazy_imports():
    from manager.raft.storage import tables as raft_tables

FILE_VERSION: Final = 1
"""The number of migrations in raft_tables.py, which is imported only to apply them."""
TABLE_NAMES: Final = frozenset({"schema", "state", "log", "snapshot", "piece"})
CREATE_SCRIPT: Final = f"""
BEGIN;
CREATE TABLE schema (version INTEGER NOT NULL);
CREATE TABLE state (
    id INTEGER NOT NULL, payload BLOB NOT NULL, checksum INTEGER NOT NULL, PRIMARY KEY (id)
);
CREATE TABLE log (
    position INTEGER NOT NULL, term INTEGER NOT NULL, kind INTEGER NOT NULL, payload BLOB NOT NULL,
    checksum INTEGER NOT NULL, PRIMARY KEY (position)
);
CREATE TABLE snapshot (
    handle INTEGER NOT NULL, payload BLOB NOT NULL, checksum INTEGER NOT NULL, PRIMARY KEY (handle)
);
CREATE TABLE piece (
    handle INTEGER NOT NULL, number INTEGER NOT NULL, payload BLOB NOT NULL,
    checksum INTEGER NOT NULL, PRIMARY KEY (handle, number)
);
INSERT INTO schema VALUES ({FILE_VERSION});
COMMIT;
"""  # noqa: S608 - the only value is a constant
"""The SQL that SQLAlchemy generates for raft_tables.py; a test compares the two."""
_SELECT_TABLES: Final = "SELECT name FROM sqlite_master WHERE type = 'table'"


class NewerFileVersion(Exception):
    """A newer release wrote the file."""

    def __init__(self, version: int) -> None:
        super().__init__(
            f"it has version {version}, this release supports up to version {FILE_VERSION}"
        )


def create_file(path: Path, codec: RecordCodec, raft_id: int) -> None:
    """Create an empty log for a member, replacing one whose creation was interrupted.

    Errors:  LogDamaged if there is one already, LogFailed if it cannot be written.
    """
    if has_file(path):
        raise LogDamaged(f"the raft log {path} exists already: it is not overwritten")
    try:
        for leftover in (path, *_sidecar_paths(path)):
            leftover.unlink(missing_ok=True)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        create_mark(_mark_path(path))
        path.touch(mode=0o600)
        with closing(connect(path, "rw")) as connection, connection:
            connection.executescript(CREATE_SCRIPT)
            connection.execute(
                "INSERT INTO state (id, payload, checksum) VALUES (1, ?, ?)",
                codec.seal_state(StateRecord(raft_id=raft_id)),
            )
        fsync_paths(path.parent)
    except (SqliteError, OSError) as error:
        raise LogFailed(f"the raft log {path} cannot be created: {error}") from error


def has_file(path: Path) -> bool:
    """Return whether there is a log, intact or damaged; ignore an interrupted creation."""
    if not path.exists():
        return False
    try:
        with closing(connect(path, "ro")) as connection:
            tables = {name for (name,) in connection.execute(_SELECT_TABLES)}
            if "state" not in tables:
                # A database with other tables belongs to another program.
                return not tables <= TABLE_NAMES
            return connection.execute("SELECT 1 FROM state").fetchone() is not None
    except SqliteError:
        return True


def open_file(path: Path, codec: RecordCodec) -> tuple[RaftFile, StoredLog]:
    """Open and verify a log; return it with its content, except the snapshot's chunks.

    Errors:  LogDamaged; the file is unchanged then.
    """
    with _translate_errors(path):
        if not path.exists():
            raise CorruptRecord("is missing")
        if not _mark_path(path).exists():
            raise CorruptRecord(f"lacks its companion {_mark_path(path)}")
        mark = CommitMark(_mark_path(path))
        try:
            version, state, stored = _verify(path, codec, mark)
            if version < FILE_VERSION:
                raft_tables.migrate(partial(connect, path, "rw"))
            return _open(path, codec, mark, state), stored
        except BaseException:
            mark.close()
            raise


def _verify(path: Path, codec: RecordCodec, mark: CommitMark) -> tuple[int, StateRecord, StoredLog]:
    """Return the file's version and its verified content, without even checkpointing the WAL."""
    with closing(connect(path, "ro")) as connection:
        (check_result,) = connection.execute("PRAGMA quick_check(1)").fetchone()
        if check_result != "ok":
            raise CorruptRecord(f"is damaged ({check_result})")
        version = _read_version(connection)
        state, stored = _read(connection, codec)
    if state.sequence < mark.read():
        raise CorruptRecord("has lost records that were acknowledged")
    return version, state, stored


def _read_version(connection: Connection) -> int:
    match connection.execute("SELECT version FROM schema").fetchall():
        case [(int(version),)]:
            if version > FILE_VERSION:
                raise NewerFileVersion(version)
            return version
        case _:
            raise CorruptRecord("has no valid version")


def _open(path: Path, codec: RecordCodec, mark: CommitMark, state: StateRecord) -> RaftFile:
    """Open the file for writing, and delete the chunks of an interrupted snapshot."""
    writer = connect(path, "rw")
    try:
        with writer:
            for statement in ("DELETE FROM snapshot", "DELETE FROM piece"):
                writer.execute(f"{statement} WHERE handle != ?", (state.snapshot,))
        mark.write(state.sequence)
        return RaftFile(writer, connect(path, "rw"), codec, mark, state)
    except BaseException:
        writer.close()
        raise


def _read(connection: Connection, codec: RecordCodec) -> tuple[StateRecord, StoredLog]:
    row = connection.execute("SELECT payload, checksum FROM state").fetchone()
    if row is None:
        raise CorruptRecord("has no state")
    state = codec.open_state(*row)
    entries = list(_read_entries(connection, codec, state))
    snapshot = _read_snapshot(connection, codec, state.snapshot)
    _check_consistency(state, entries, snapshot)
    start = EntryId(index=state.start_index, term=state.start_term)
    return state, StoredLog(state.raft_id, state.hard_state, start, entries, snapshot)


def _read_entries(
    connection: Connection, codec: RecordCodec, state: StateRecord
) -> Iterator[Entry]:
    expected_index, term = state.start_index + 1, state.start_term
    rows = connection.execute(
        "SELECT position, term, kind, payload, checksum FROM log ORDER BY position"
    )
    for row in rows:
        entry = codec.open_entry(*row)
        if entry.index != expected_index:
            raise CorruptRecord(f"lacks entry {expected_index}")
        if entry.term < term:
            raise CorruptRecord(f"has entry {entry.index} of term {entry.term} after term {term}")
        expected_index, term = expected_index + 1, entry.term
        yield entry
    if (expected_index - 1, term) != (state.last_index, state.last_term):
        raise CorruptRecord(f"ends at entry {expected_index - 1} and not at {state.last_index}")


def _read_snapshot(connection: Connection, codec: RecordCodec, handle: int) -> StoredSnapshot:
    if not handle:
        return StoredSnapshot()
    row = connection.execute(
        "SELECT payload, checksum FROM snapshot WHERE handle = ?", (handle,)
    ).fetchone()
    if row is None:
        raise CorruptRecord("lacks its snapshot")
    record = codec.open_snapshot(handle, *row)
    (count,) = connection.execute(
        "SELECT count(*) FROM piece WHERE handle = ?", (handle,)
    ).fetchone()
    if count != record.chunk_count:
        raise CorruptRecord(f"has {count} of the {record.chunk_count} chunks of its snapshot")
    return StoredSnapshot(record.meta, record.encoded_member_table, record.chunk_count, handle)


def _check_consistency(state: StateRecord, entries: list[Entry], snapshot: StoredSnapshot) -> None:
    """Reject records that are intact but contradict one another. Errors: CorruptRecord."""
    index = snapshot.meta.index
    if not state.start_index <= index <= state.last_index:
        raise CorruptRecord(
            f"has a snapshot of entry {index}, but entries {state.start_index + 1} to "
            f"{state.last_index}"
        )
    offset = index - state.start_index
    term = entries[offset - 1].term if offset else state.start_term
    if term != snapshot.meta.term:
        raise CorruptRecord(f"has term {term} at entry {index}, its snapshot {snapshot.meta.term}")
    if state.hard_state.commit > state.last_index:
        raise CorruptRecord(
            f"has {state.hard_state.commit} committed entries but {state.last_index}"
        )
    if state.hard_state.term < state.last_term:
        raise CorruptRecord(
            f"has term {state.hard_state.term} but entries of term {state.last_term}"
        )


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    """Convert errors to LogDamaged, with the file's name and recovery advice."""
    try:
        yield
    except MarkLocked as error:
        raise LogDamaged(f"the raft log {path} is in use by another process") from error
    except MarkDamaged as error:
        raise _build_damage_error(path, f"has a damaged companion {_mark_path(path)}") from error
    except NewerFileVersion as error:
        raise LogDamaged(f"the raft log {path} is of a newer release: {error}") from error
    except DecryptionFailed as error:
        raise LogDamaged(
            f"the raft log {path} was encrypted with a key that this manager does not have: "
            "restore the keys that belong to it"
        ) from error
    except msgspec.DecodeError as error:
        raise _build_damage_error(
            path, f"contains data that this release cannot decode ({error})"
        ) from error
    except CorruptRecord as error:
        raise _build_damage_error(path, str(error)) from error
    except (SqliteError, OSError) as error:
        raise _build_damage_error(path, f"cannot be read ({error})") from error


def _build_damage_error(path: Path, reason: str) -> LogDamaged:
    return LogDamaged(
        f"the raft log {path} {reason}. Nothing was changed. Restore the file with its -wal and "
        "its -mark; or, if other managers are alive, remove this one from the swarm there, "
        f"delete {path.parent} and let the node join again"
    )


def _mark_path(path: Path) -> Path:
    return path.with_name(f"{path.name}-mark")


def _sidecar_paths(path: Path) -> list[Path]:
    return [path.with_name(f"{path.name}{suffix}") for suffix in ("-wal", "-shm", "-mark")]
