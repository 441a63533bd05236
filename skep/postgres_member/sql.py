"""Statements that the member runs on a running server."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from typing import Any

from skep.postgres_member.core.config import ROLE, RUN_DIR, MemberConfig
from skep.postgres_member.core.fence import LogEnd
from skep.postgres_member.core.formation import SLOTS
from skep.postgres_member.core.options import is_safe
from skep.postgres_member.files import log

RunQuery = Callable[[str], list[Any]]

# A new password must commit although no standby can log in without it.
_OPTIONS = "-c synchronous_commit=local -c statement_timeout=5s -c search_path=pg_catalog"
_SOURCES = """
SELECT pg_is_in_recovery(), concat_ws(' ', current_setting('primary_conninfo'),
    (SELECT conninfo FROM pg_stat_wal_receiver))
"""
_SYSTEM_SETTINGS = """
SELECT 'SYSTEM', lower(name), setting FROM pg_file_settings WHERE sourcefile LIKE '%.auto.conf'
"""
_ROLE_SETTINGS = """
SELECT concat('ROLE ', coalesce(nullif(setrole, 0)::regrole::text, 'ALL'),
        ' IN DATABASE ' || quote_ident(datname)),
    split_part(setting, '=', 1), split_part(setting, '=', 2)
FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase,
    unnest(setconfig) setting
WHERE NOT pg_is_in_recovery()
"""


@contextmanager
def connect(port: str, host: str = RUN_DIR, **parameters: str) -> Iterator[RunQuery]:
    """Yield a function that runs a statement, and raises OSError if that fails."""
    import psycopg2  # noqa: PLC0415 - only the image has it

    parameters |= {"user": ROLE, "dbname": "postgres", "options": _OPTIONS}
    try:
        with closing(
            psycopg2.connect(host=host, port=port, connect_timeout=5, **parameters)
        ) as connection:
            connection.autocommit = True
            cursor = connection.cursor()

            def query(statement: str) -> list[Any]:
                cursor.execute(statement)
                return list(cursor) if cursor.description else []

            yield query
    except psycopg2.Error as error:
        raise ConnectionError(str(error).strip()) from error


def format_role_update(verifier: str) -> str:
    """Return the statement that gives the members' role its rights and password."""
    return f"ALTER ROLE {ROLE} SUPERUSER REPLICATION LOGIN PASSWORD '{verifier}'"


def repair_password(query: RunQuery, verifier: str) -> None:
    """Set the role's password again after a new secret, or the load of another group's dump."""
    if query("SELECT rolpassword FROM pg_authid WHERE rolname = current_user") != [(verifier,)]:
        query(format_role_update(verifier))


def reset_unsafe_settings(query: RunQuery) -> None:
    """Undo each ALTER statement that lets the group lose commits."""
    for target, name, value in query(_SYSTEM_SETTINGS) + query(_ROLE_SETTINGS):
        # Even an empty list of standbys would override Patroni's.
        if name == "synchronous_standby_names" or not is_safe(name, value):
            log(f"undoing ALTER {target} SET {name}={value}, which can lose a commit")
            query(f"ALTER {target} RESET {name}")
            query("SELECT pg_reload_conf()")


def read_log_end(config: MemberConfig, port: str) -> LogEnd:
    """Return the local server's sources, and after them the position that it has flushed."""
    with connect(port, replication="database") as query:
        [(is_standby, sources)] = query(_SOURCES)
        [(_, timeline, location, _)] = query("IDENTIFY_SYSTEM")
    high, low = (int(part, 16) for part in location.split("/"))
    slots = tuple(slot for slot in SLOTS if f"host={config.format_host(slot)}" in sources.split())
    return LogEnd((int(timeline), high << 32 | low), slots, may_commit=not is_standby)
