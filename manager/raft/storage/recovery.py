"""Create raft.db, or open and verify it. A sidecar file, the commit mark, detects lost commits.

An inconsistent file is rejected with an error that includes its path and recovery instructions.
Running with a log that has lost acknowledged entries would break consensus for the whole cluster,
whereas one unavailable manager does not.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import msgspec
from sqlalchemy import Connection, delete, func, insert, inspect, select
from sqlalchemy.exc import SQLAlchemyError

from manager.raft.core.messages import Entry, EntryId
from manager.raft.storage.cipher import DecryptionFailed
from manager.raft.storage.database import WRITE_PRAGMAS, RaftFile
from manager.raft.storage.interface import LogDamaged, LogFailed, StoredLog, StoredSnapshot
from manager.raft.storage.record_codec import CorruptRecord, RecordCodec, StateRecord
from manager.raft.storage.tables import CHUNK, LOG, METADATA, MIGRATIONS, SNAPSHOT, STATE
from skep.api.errors import Internal
from skep.process.atomic_files import fsync_paths
from skep.process.commit_mark import CommitMark, MarkDamaged, MarkLocked, create_mark
from skep.process.sqlite import (
    SCHEMA,
    NewerSchema,
    describe_error,
    find_corruption,
    migrate,
    open_database,
    read_version,
)


def create_file(path: Path, codec: RecordCodec, raft_id: int) -> None:
    """Create an empty log for a member, replacing any partially created log.

    Errors:  Internal if a log already exists, LogFailed if the file cannot be written.
    """
    if has_database(path):
        raise Internal(f"the raft log {path} exists already: it is not overwritten")
    try:
        for leftover in (path, *_sidecar_paths(path)):
            leftover.unlink(missing_ok=True)
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        create_mark(_mark_path(path))
        path.touch(mode=0o600)
        with open_database(path, "rw", WRITE_PRAGMAS) as connection:
            migrate(connection, MIGRATIONS)
            with connection.begin():
                state = codec.seal_state(StateRecord(raft_id=raft_id))
                connection.execute(insert(STATE).values(id=1, **state))
        fsync_paths(path.parent)
    except (SQLAlchemyError, OSError) as error:
        raise LogFailed(
            f"the raft log {path} cannot be created: {describe_error(error)}"
        ) from error


def has_database(path: Path) -> bool:
    """Return whether a log exists, even if damaged. A partially created log does not count."""
    if _has_commits(_mark_path(path)):
        return True
    if not path.exists():
        return False
    try:
        with open_database(path, "ro") as connection:
            tables = set(inspect(connection).get_table_names())
            if STATE.name not in tables:
                # A database with other tables belongs to another program.
                return not tables <= {SCHEMA.name, *METADATA.tables}
            return connection.execute(select(STATE.c.id)).first() is not None
    except SQLAlchemyError:
        return True


def open_file(path: Path, codec: RecordCodec) -> tuple[RaftFile, StoredLog]:
    """Open and verify a log; return it with its content, except the snapshot's chunks.

    Errors:  LogDamaged, in which case the file is left unchanged.
    """
    with _translate_errors(path):
        if not path.exists():
            raise CorruptRecord("is missing")
        if not path.stat().st_size:  # SQLite would delete its write-ahead log
            raise CorruptRecord("is empty")
        if not _mark_path(path).exists():
            raise CorruptRecord(f"lacks its companion {_mark_path(path)}")
        mark = CommitMark(_mark_path(path))
        try:
            state, stored = _verify(path, codec, mark)
            return _open(path, codec, mark, state), stored
        except BaseException:
            mark.close()
            raise


def _has_commits(mark_path: Path) -> bool:
    """Return whether a mark proves that its log was in use."""
    try:
        with closing(CommitMark(mark_path)) as mark:
            return mark.read() > 0
    except MarkLocked:
        return True
    except (OSError, MarkDamaged):
        return False


def _verify(path: Path, codec: RecordCodec, mark: CommitMark) -> tuple[StateRecord, StoredLog]:
    """Verify the file and return its content. Opens it read-only, so no WAL checkpoint runs."""
    with open_database(path, "ro") as connection:
        if corruption := find_corruption(connection):
            raise CorruptRecord(f"is damaged ({corruption})")
        version = read_version(connection)
        if version is None:
            raise CorruptRecord("has no valid version")
        if version > len(MIGRATIONS):
            raise NewerSchema(version, len(MIGRATIONS))
        state, stored = _read(connection, codec)
    if state.sequence < mark.read():
        raise CorruptRecord("has lost records that were acknowledged")
    return state, stored


def _open(path: Path, codec: RecordCodec, mark: CommitMark, state: StateRecord) -> RaftFile:
    """Open the file for writing, migrate it, and delete the chunks of an interrupted snapshot."""
    writer = open_database(path, "rw", WRITE_PRAGMAS)
    try:
        migrate(writer, MIGRATIONS)
        with writer.begin():
            for table in (SNAPSHOT, CHUNK):
                writer.execute(delete(table).where(table.c.handle != state.snapshot))
        mark.write(state.sequence)
        return RaftFile(writer, open_database(path, "rw", WRITE_PRAGMAS), codec, mark, state)
    except BaseException:
        writer.close()
        raise


def _read(connection: Connection, codec: RecordCodec) -> tuple[StateRecord, StoredLog]:
    row = connection.execute(select(STATE.c.payload, STATE.c.checksum)).first()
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
    with connection.execute(select(LOG).order_by(LOG.c.position)) as rows:
        for row in rows:
            entry = codec.open_entry(*row)
            if entry.index != expected_index:
                raise CorruptRecord(f"lacks entry {expected_index}")
            if entry.term < term:
                raise CorruptRecord(
                    f"has entry {entry.index} of term {entry.term} after term {term}"
                )
            expected_index, term = expected_index + 1, entry.term
            yield entry
    if (expected_index - 1, term) != (state.last_index, state.last_term):
        raise CorruptRecord(f"ends at entry {expected_index - 1} and not at {state.last_index}")


def _read_snapshot(connection: Connection, codec: RecordCodec, handle: int) -> StoredSnapshot:
    if not handle:
        return StoredSnapshot()
    row = connection.execute(select(SNAPSHOT).where(SNAPSHOT.c.handle == handle)).first()
    if row is None:
        raise CorruptRecord("lacks its snapshot")
    record = codec.open_snapshot(*row)
    count = connection.scalar(select(func.count()).where(CHUNK.c.handle == handle))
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
        raise Internal(f"the raft log {path} is in use by another process") from error
    except MarkDamaged as error:
        raise _build_damage_error(path, f"has a damaged companion {_mark_path(path)}") from error
    except NewerSchema as error:
        raise Internal(f"the raft log {path} is of a newer release: {error}") from error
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
    except (SQLAlchemyError, OSError) as error:
        raise _build_damage_error(path, f"cannot be read ({describe_error(error)})") from error


def _build_damage_error(path: Path, reason: str) -> LogDamaged:
    return LogDamaged(f"the raft log {path} {reason}. Nothing was changed")


def _mark_path(path: Path) -> Path:
    return path.with_name(f"{path.name}-mark")


def _sidecar_paths(path: Path) -> list[Path]:
    return [path.with_name(f"{path.name}{suffix}") for suffix in ("-wal", "-shm", "-mark")]
