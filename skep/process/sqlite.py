"""Open SQLite databases through SQLAlchemy Core, and migrate their schemas."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from typing import Literal
from urllib.parse import quote

from sqlalchemy import (
    URL,
    Column,
    Connection,
    Integer,
    MetaData,
    NullPool,
    Table,
    create_engine,
    delete,
    event,
    insert,
    select,
)
from sqlalchemy.engine.interfaces import DBAPIConnection
from sqlalchemy.exc import StatementError

OpenMode = Literal["ro", "rw"]
Migration = Callable[[Connection], None]
"""Upgrades a schema by one version. Never edit a released migration: old databases need it."""

SCHEMA = Table("schema", MetaData(), Column("version", Integer, nullable=False))
"""Every database has this table. Its only row is the number of migrations applied so far."""


class NewerSchema(Exception):
    """A newer release wrote the database."""

    def __init__(self, version: int, max_version: int) -> None:
        super().__init__(
            f"it has version {version}, this release supports up to version {max_version}"
        )
        self.version = version


def open_database(path: Path, mode: OpenMode, pragmas: Sequence[str] = ()) -> Connection:
    """Connect to an existing file. Any thread may use the connection, but only one at a time.

    The mode "ro" leaves even a damaged write-ahead log unchanged. Errors: SQLAlchemyError.
    """
    engine = create_engine(
        URL.create(
            "sqlite", database=f"file:{quote(bytes(path))}", query={"mode": mode, "uri": "true"}
        ),
        connect_args={"check_same_thread": False},
        poolclass=NullPool,  # closing the connection closes the file
        hide_parameters=True,  # stored values must not appear in exceptions
    )

    @event.listens_for(engine, "connect")
    def set_pragmas(connection: DBAPIConnection, _record: object) -> None:
        with closing(connection.cursor()) as cursor:
            for pragma in pragmas:
                cursor.execute(f"PRAGMA {pragma}")

    return engine.connect()


def find_corruption(connection: Connection) -> str | None:
    """Return the first problem that SQLite's quick check finds, or None."""
    result = str(connection.exec_driver_sql("PRAGMA quick_check(1)").scalar())
    return None if result == "ok" else result


def read_version(connection: Connection) -> int | None:
    """Return the schema's version, or None unless the table has exactly one valid row."""
    match connection.scalars(select(SCHEMA.c.version)).all():
        case [int(version)]:
            return version
        case _:
            return None


def migrate(connection: Connection, migrations: Sequence[Migration]) -> None:
    """Apply the pending migrations to a new or older database, in one transaction.

    Errors:  NewerSchema, SQLAlchemyError. The database is left unchanged.
    """
    with connection.begin():
        connection.exec_driver_sql("BEGIN")  # the driver begins no transaction for CREATE or ALTER
        SCHEMA.create(connection, checkfirst=True)
        version = connection.scalar(select(SCHEMA.c.version)) or 0
        if version > len(migrations):
            raise NewerSchema(version, len(migrations))
        if version < len(migrations):
            for migration in migrations[version:]:
                migration(connection)
            connection.execute(delete(SCHEMA))
            connection.execute(insert(SCHEMA).values(version=len(migrations)))


def describe_error(error: Exception) -> str:
    """Return an error's message, without the statement and the link that SQLAlchemy adds."""
    return str(error.orig if isinstance(error, StatementError) else error)
