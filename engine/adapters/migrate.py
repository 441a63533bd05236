"""Migrate the schema of engine.db to this release's version.

To add a migration, append a function to `STEPS`, and update schema.py. Never change a released
step: existing databases may still need it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence

from sqlalchemy import Connection, create_engine, insert, inspect, select, update
from sqlalchemy.exc import DBAPIError
from sqlalchemy.pool import NullPool

from engine.adapters.database_tables import METADATA, RECORDS, SCHEMA
from skep.api.errors import Internal

Step = Callable[[Connection], None]


def _create_tables(connection: Connection) -> None:
    """Version 1: one table of documents."""
    METADATA.create_all(connection, tables=[RECORDS])


STEPS: Sequence[Step] = (_create_tables,)


def migrate_file(connect: Callable[[], sqlite3.Connection]) -> None:
    """Apply the outstanding steps in one transaction. Errors: as `migrate`; sqlite3.Error."""
    try:
        with create_engine("sqlite://", creator=connect, poolclass=NullPool).begin() as connection:
            migrate(connection)
    except DBAPIError as error:
        raise sqlite3.DatabaseError(str(error.orig)) from error


def migrate(connection: Connection, steps: Sequence[Step] = STEPS) -> int:
    """Apply the outstanding steps in the caller's transaction; return the new version.

    Errors:  Internal if a newer Skep wrote the database; the database is left unchanged.
    """
    version = _read_or_init_version(connection)
    if version > len(steps):
        msg = (
            f"the engine's database has version {version}, but this Skep supports up to version "
            f"{len(steps)}: run the newer Skep that wrote it"
        )
        raise Internal(msg)
    for step in steps[version:]:
        step(connection)
    if version < len(steps):
        connection.execute(update(SCHEMA).values(version=len(steps)))
    return len(steps)


def _read_or_init_version(connection: Connection) -> int:
    if not inspect(connection).has_table(SCHEMA.name):
        METADATA.create_all(connection, tables=[SCHEMA])
    version: int | None = connection.execute(select(SCHEMA.c.version)).scalar_one_or_none()
    if version is None:
        connection.execute(insert(SCHEMA).values(version=0))
        return 0
    return version
