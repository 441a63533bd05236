"""Compare the settings that a database, declared or not, reads only when it creates its files."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Final

from msgspec import Struct

from manager.orchestrator.claims.core.hazards import runs_database
from manager.orchestrator.core.database_passwords import list_managed_passwords
from manager.state.core.transaction import Transaction
from manager.state.queries.images import get_image
from manager.state.queries.mounts import list_mounts
from manager.state.queries.variables import read_variables
from skep.api.databases import get_program_image
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.api.types.services import ServiceSpec

# An env file often serves the whole stack, so each database is judged by its own variables only.
POSTGRES_IDENTITY: Final = re.compile(r"postg|pgvector|timescale|pgdata")
_INIT_VARIABLES: Final = {
    POSTGRES_IDENTITY: re.compile(r"POSTGRES(QL)?_(PASSWORD|USER(NAME)?|DB|DATABASE)"),
    re.compile(r"mysql|mariadb|percona"): re.compile(
        r"(MYSQL|MARIADB)_((ROOT_)?PASSWORD|USER|DATABASE)"
    ),
    re.compile(r"mongo|/data/db"): re.compile(r"MONGO_INITDB_ROOT_(USERNAME|PASSWORD)"),
}


def is_init_variable(name: str) -> bool:
    """Return whether a known database reads a variable only when it creates its files."""
    return any(pattern.fullmatch(name) for pattern in _INIT_VARIABLES.values())


class DatabaseChange(Struct, frozen=True):
    """The variables of a database that keeps its files, before and after a change of its spec.

    settings:   the initial settings that change, and that the user must change in the server.
    passwords:  the passwords that change, and that the new task sets in the server.
    """

    identity: str
    before: Mapping[str, str]
    after: Mapping[str, str]
    settings: list[str]
    passwords: list[str]

    @property
    def has_manual_password(self) -> bool:
        """Whether the user must change a password in the server."""
        return any(name.endswith("PASSWORD") for name in self.settings)


def compare_databases(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> DatabaseChange | None:
    """Return the change between two specs; None unless a database keeps its files."""
    if old == new or not _keeps_files(tx, old, new):
        return None
    before, after = read_variables(tx, old), read_variables(tx, new)
    identity = DATABASE.find(new.Labels) or DATABASE.find(old.Labels) or _guess_kind(old, before)
    if identity in ("", DatabaseKind.NONE):
        return None
    names = _list_changed_settings(identity, before, after)
    # Without the old spec's recipe, no rollback would set the former password again.
    managed = {*list_managed_passwords(old)} & {*list_managed_passwords(new)}
    return DatabaseChange(
        identity, before, after, sorted({*names} - managed), sorted({*names} & managed)
    )


def _keeps_files(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> bool:
    old_sources, new_sources = (
        {m.Source for m in list_mounts(s.TaskTemplate) if not m.ReadOnly and m.Type != "tmpfs"}
        for s in (old, new)
    )
    return bool(old_sources & new_sources or tx.claims.count(unnamed=f"{new.Name}.1"))


def _guess_kind(spec: ServiceSpec, variables: Mapping[str, str]) -> str:
    """Return a text that names a service's kind of database; "" if the service runs none."""
    targets = [mount.Target for mount in list_mounts(spec.TaskTemplate) if not mount.ReadOnly]
    if any(map(PurePosixPath(variables.get("PGDATA", "")).is_relative_to, targets)):
        return "pgdata"
    image = get_program_image(get_image(spec.TaskTemplate), spec.Labels)
    return " ".join([image, *targets]) if runs_database(spec) else ""


def _list_changed_settings(
    identity: str, before: Mapping[str, str], after: Mapping[str, str]
) -> list[str]:
    """Return the initial settings that get another value. A removed variable does no harm."""
    user = before.get("POSTGRES_USER", "postgres")
    renamed = {name.replace("MYSQL_", "MARIADB_"): value for name, value in before.items()}
    known = {"POSTGRES_USER": user, "POSTGRES_DB": user, **renamed, **before}
    patterns = [names for kind, names in _INIT_VARIABLES.items() if kind.search(identity)]
    return sorted(
        name
        for name, value in after.items()
        if value != known.get(name, "") and any(pattern.fullmatch(name) for pattern in patterns)
    )
