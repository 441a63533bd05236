"""The tables of raft.db, and their migrations.

All confidential or integrity-protected data is in encrypted payloads (see raft_records.py); the
other columns are only lookup keys. The single row of `state` summarizes the file, and every
transaction rewrites it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence

from sqlalchemy import (
    Column,
    Connection,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    create_engine,
    insert,
    inspect,
    select,
    update,
)
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import NullPool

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


def _create_initial_tables(connection: Connection) -> None:
    """Version 1: the log, the state record, and a snapshot stored in chunks."""
    METADATA.create_all(connection, tables=[STATE, LOG, SNAPSHOT, CHUNK])


# Never change a released migration: existing files may still need it. A new one also changes
# `FILE_VERSION` and `CREATE_SCRIPT` in raft_open.py.
MIGRATIONS: Sequence[Callable[[Connection], None]] = (_create_initial_tables,)


def migrate(open_database: Callable[[], sqlite3.Connection]) -> None:
    """Apply the pending migrations to a new or older file. Errors: sqlite3.Error."""
    engine = create_engine("sqlite://", creator=open_database, poolclass=NullPool)
    try:
        with engine.begin() as connection:
            _apply_migrations(connection)
    except DBAPIError as error:
        raise sqlite3.DatabaseError(str(error.orig)) from error


def _apply_migrations(connection: Connection) -> None:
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
