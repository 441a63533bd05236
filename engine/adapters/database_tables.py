"""The tables of engine.db.

Each record is a JSON-encoded Struct from api/ or engine/. Only its kind and key have their own
columns, because the database is read once at startup, and all queries are served from memory.
"""

from __future__ import annotations

from sqlalchemy import Column, Integer, LargeBinary, MetaData, String, Table

METADATA = MetaData()

SCHEMA = Table(
    "schema",
    METADATA,
    Column("version", Integer, nullable=False),
)

RECORDS = Table(
    "records",
    METADATA,
    Column("kind", String, primary_key=True),
    Column("key", String, primary_key=True),
    Column("document", LargeBinary, nullable=False),
    sqlite_with_rowid=False,
)
