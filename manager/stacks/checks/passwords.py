"""Find the clients that a change of a database's password locks out."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from urllib.parse import quote

from manager.stacks.checks.addresses import Specs
from manager.stacks.checks.databases import DatabaseChange, compare_databases
from manager.stacks.credentials.unfinished import replaces_credentials
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import DeployStep
from manager.state.queries.variables import read_content, read_variables
from skep.api.field_changes import is_password_name
from skep.api.labels.secret_variables import list_sources
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import DeployPhase


def map_password_changes(tx: Transaction, before: Specs, after: Specs) -> dict[str, DatabaseChange]:
    """Return the changes of the databases that get another password, by service."""
    return {
        name: change
        for name in sorted(before.keys() & after.keys())
        if (change := compare_databases(tx, before[name], after[name]))
        if change.passwords or change.has_manual_password
    }


def iter_rollout_hazards(
    before: Specs, after: Specs, databases: Collection[str], in_rollout: Collection[str]
) -> Iterator[Hazard]:
    """Yield a blocking hazard for each client whose stable tasks keep the former password."""
    for name in sorted(before.keys() & after.keys() & {*in_rollout}) if databases else ():
        if replaces_credentials(before[name], after[name]):
            yield Hazard(
                Kind=HazardKind.CREDENTIAL.value,
                Object=f"service {name}",
                Message="its old tasks serve until its rollout ends, but lack the new password of "
                + ", ".join(databases),
                Remedy="deploy the password alone with --skip-canary, and the new code afterwards",
            ).as_blocking("rollout", *databases)


def iter_migration_hazards(
    before: Specs, after: Specs, databases: Collection[str], steps: Iterable[DeployStep]
) -> Iterator[Hazard]:
    """Name each client that gets a new password only after jobs that follow its database."""
    updated: list[str] = []
    jobs: list[str] = []
    for step in steps:
        updated += [name for name in step.services if name in databases]
        if updated and step.phase is DeployPhase.JOBS:
            jobs += step.services
            continue
        for name in sorted(before.keys() & {*step.services} - {*databases}) if jobs else ():
            is_job = after[name].Mode.ReplicatedJob or after[name].Mode.GlobalJob
            if not is_job and replaces_credentials(before[name], after[name]):
                yield Hazard(
                    Kind=HazardKind.DOWNTIME.value,
                    Object=f"service {name}",
                    Message=f"its tasks lack the new password of {', '.join(updated)} until the "
                    f"end of {', '.join(jobs)}",
                    Remedy="change the password apart from a long migration, as with "
                    "`skep secret rotate`",
                )


def iter_lockout_hazards(
    tx: Transaction, changes: Mapping[str, DatabaseChange], after: Specs
) -> Iterator[Hazard]:
    """Name each password that a recipe changes. It blocks if a service keeps the former value."""
    for database, change in changes.items():
        for variable in change.passwords:
            former = change.before.get(variable, "")
            others = (name for name in sorted(after) if name != database)
            stale = [name for name in others if former and _has_password(tx, after[name], former)]
            clients = ", ".join(stale) or "any client outside the stack"
            hazard = Hazard(
                Kind=HazardKind.CREDENTIAL.value,
                Object=f"service {database}",
                Message=f"it sets the new {variable} in the server, so the old password stops "
                "working",
                Remedy=f"give the new password to {clients} too",
            )
            yield hazard.as_blocking(variable, *stale) if stale else hazard


def _has_password(tx: Transaction, spec: ServiceSpec, password: str) -> bool:
    variables = read_variables(tx, spec)
    files = [read_content(tx, source).rstrip("\r\n") for source in list_sources(spec.TaskTemplate)]
    named = [value for name, value in variables.items() if is_password_name(name)]
    in_urls = (f":{password}@", f":{quote(password, safe='')}@")
    texts = (*files, *variables.values())
    return password in (*files, *named) or any(part in text for text in texts for part in in_urls)
