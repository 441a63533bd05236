"""The tables of raft.db, and their migrations.

All confidential or integrity-protected data is in encrypted payloads (see record_codec.py); the
other columns are only lookup keys. The single row of `state` summarizes the file, and every
transaction rewrites it.
"""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import Column, Connection, Integer, LargeBinary, MetaData, Table

from skep.process.sqlite import Migration

METADATA = MetaData()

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


MIGRATIONS: Sequence[Migration] = (_create_initial_tables,)
