"""The tables of raft.db, and their migrations.

All confidential or integrity-protected data is in encrypted payloads (see raft_records.py); the
other columns are only lookup keys. The single row of `state` summarizes the file, and every
transaction rewrites it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from sqlalchemy import (
    Column,
    Connection,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    insert,
    inspect,
    select,
    update,
)

METADATA = MetaData()

SCHEMA = Table("schema", METADATA, Column("version", Integer, nullable=False))

STATE = Table(
    "state",
    METADATA,
    Column("id", Integer, primary_key=True),
    Column("payload", LargeBinary, nullable=False),
    Column("checksum", Integer, nullable=False),
)

LOG = Table(
    "log",
    METADATA,
    Column("position", Integer, primary_key=True),
    Column("term", Integer, nullable=False),
    Column("kind", Integer, nullable=False),
    Column("payload", LargeBinary, nullable=False),
    Column("checksum", Integer, nullable=False),
)

SNAPSHOT = Table(
    "snapshot",
    METADATA,
    Column("handle", Integer, primary_key=True),
    Column("payload", LargeBinary, nullable=False),
    Column("checksum", Integer, nullable=False),
)

CHUNK = Table(
    "piece",
    METADATA,
    Column("handle", Integer, primary_key=True),
    Column("number", Integer, primary_key=True),
    Column("payload", LargeBinary, nullable=False),
    Column("checksum", Integer, nullable=False),
)


class NewerFileVersion(Exception):
    """A newer release wrote the file."""

    def __init__(self, version: int, supported: int) -> None:
        super().__init__(
            f"it has version {version}, this release supports up to version {supported}"
        )


def _create_initial_tables(connection: Connection) -> None:
    """Version 1: the log, the state record, and a snapshot stored in chunks."""
    METADATA.create_all(connection, tables=[STATE, LOG, SNAPSHOT, CHUNK])


# Never change a released migration: existing files may still need it.
MIGRATIONS: Sequence[Callable[[Connection], None]] = (_create_initial_tables,)


def check_version(connection: Connection) -> None:
    """Check that this release can read the file. Errors: NewerFileVersion."""
    version = connection.execute(select(SCHEMA.c.version)).scalar_one()
    if version > len(MIGRATIONS):
        raise NewerFileVersion(version, len(MIGRATIONS))


def migrate(connection: Connection) -> None:
    """Apply the pending migrations in the caller's transaction."""
    version = 0
    if inspect(connection).has_table(SCHEMA.name):
        version = connection.execute(select(SCHEMA.c.version)).scalar_one()
    else:
        METADATA.create_all(connection, tables=[SCHEMA])
        connection.execute(insert(SCHEMA).values(version=0))
    for migration in MIGRATIONS[version:]:
        migration(connection)
    if version < len(MIGRATIONS):
        connection.execute(update(SCHEMA).values(version=len(MIGRATIONS)))
