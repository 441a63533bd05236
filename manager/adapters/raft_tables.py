"""The tables of raft.db, and their migrations.

Encrypted payloads hold everything that is secret or must be intact (see raft_records.py); columns
serve only to find rows. The single row of `state` summarizes the file, and every transaction
rewrites it.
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

PIECE = Table(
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
        super().__init__(f"it has version {version}, this release knows up to {supported}")


def _first_tables(connection: Connection) -> None:
    """Version 1: the log, the state, one snapshot in pieces."""
    METADATA.create_all(connection, tables=[STATE, LOG, SNAPSHOT, PIECE])


# Never change a released step: some file is still waiting for it.
STEPS: Sequence[Callable[[Connection], None]] = (_first_tables,)


def refuse_newer(connection: Connection) -> None:
    """Check that this release can read the file. Errors: NewerFileVersion."""
    version = connection.execute(select(SCHEMA.c.version)).scalar_one()
    if version > len(STEPS):
        raise NewerFileVersion(version, len(STEPS))


def migrate(connection: Connection) -> None:
    """Apply the missing steps in the caller's transaction."""
    version = 0
    if inspect(connection).has_table(SCHEMA.name):
        version = connection.execute(select(SCHEMA.c.version)).scalar_one()
    else:
        METADATA.create_all(connection, tables=[SCHEMA])
        connection.execute(insert(SCHEMA).values(version=0))
    for step in STEPS[version:]:
        step(connection)
    if version < len(STEPS):
        connection.execute(update(SCHEMA).values(version=len(STEPS)))
