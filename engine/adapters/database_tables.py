"""The table of engine.db and tasks.db, and its migrations.

Each record is a JSON-encoded Struct from api/ or engine/. Only its kind and key have their own
columns, because the database is read once at startup, and all queries are served from memory.
"""

from __future__ import annotations

from collections.abc import Sequence

from sqlalchemy import Column, Connection, LargeBinary, MetaData, String, Table

from skep.process.sqlite import Migration

METADATA = MetaData()

RECORDS = Table(
    "records",
    METADATA,
    Column("kind", String, primary_key=True),
    Column("key", String, primary_key=True),
    Column("document", LargeBinary, nullable=False),
    sqlite_with_rowid=False,
)


def _create_records(connection: Connection) -> None:
    """Version 1: one table of documents."""
    RECORDS.create(connection, checkfirst=True)


MIGRATIONS: Sequence[Migration] = (_create_records,)
