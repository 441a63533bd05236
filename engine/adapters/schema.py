"""Bring engine.db to this release's schema, without loading SQLAlchemy unless it must migrate.

tables.py and migrate.py define the schema. A new database gets it from `CREATE_SCRIPT`, which is
the SQL that SQLAlchemy generates for them; a test compares the two.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from typing import Final

from skep.process.lazy_imports import lazy_imports

with lazy_imports():
    from engine.adapters import migrate

VERSION: Final = 1
CREATE_SCRIPT: Final = f"""
BEGIN;
CREATE TABLE schema (version INTEGER NOT NULL);
CREATE TABLE records (
    kind VARCHAR NOT NULL, "key" VARCHAR NOT NULL, document BLOB NOT NULL, PRIMARY KEY (kind, "key")
) WITHOUT ROWID;
INSERT INTO schema VALUES ({VERSION});
COMMIT;
"""  # noqa: S608 - the only value is a constant


def ensure_schema(
    connection: sqlite3.Connection, connect: Callable[[], sqlite3.Connection]
) -> None:
    """Create or migrate the tables. `connect` opens another connection, for a migration.

    Errors:  Internal if a newer Skep wrote the database; sqlite3.Error.
    """
    tables = {name for (name,) in connection.execute("SELECT name FROM sqlite_master")}
    if not tables:
        connection.executescript(CREATE_SCRIPT)
    elif "schema" not in tables or _read_versions(connection) != [VERSION]:
        migrate.migrate_file(connect)


def _read_versions(connection: sqlite3.Connection) -> list[int]:
    return [version for (version,) in connection.execute("SELECT version FROM schema")]
