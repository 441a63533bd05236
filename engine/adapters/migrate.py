"""Migrate the schema of engine.db to this release's version.

To add a migration, append a function to `STEPS`. Never change a released step: existing databases
may still need it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from sqlalchemy import Connection, insert, inspect, select, update

from api.errors import Internal
from engine.adapters.tables import METADATA, RECORDS, SCHEMA

Step = Callable[[Connection], None]


def _create_tables(connection: Connection) -> None:
    """Version 1: one table of documents."""
    METADATA.create_all(connection, tables=[RECORDS])


STEPS: Sequence[Step] = (_create_tables,)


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
