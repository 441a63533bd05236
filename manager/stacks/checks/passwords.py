"""Find the clients that a change of a database's password locks out."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from manager.stacks.checks.comparison import Comparison
from manager.stacks.checks.databases import DatabaseChange, compare_databases, has_password
from manager.stacks.core.dependency_graph import build_graph, order_steps
from manager.stacks.core.members import Specs
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.unfinished import replaces_credentials
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import DeployStep
from skep.api.types.hazards import HazardKind
from skep.api.types.stacks import DeployPhase


def check_clients(comparison: Comparison) -> Iterator[Remark]:
    """Name the clients that lack a database's new password, for good or for a while."""
    before, after = comparison.before, comparison.after
    changes = _map_password_changes(comparison.tx, before, after)
    yield from _iter_lockout_hazards(comparison.tx, changes, after)
    declared = [name for name, change in changes.items() if change.passwords]
    databases = changes if comparison.rules.keeps_variables else declared
    in_rollout = [change.Name for change in comparison.changes if change.Strategy]
    yield from _iter_rollout_hazards(before, after, databases, in_rollout)
    if declared:
        changed = after.keys() & {c.Name for c in comparison.changes if c.Kind == "service"}
        steps = order_steps(build_graph(comparison.stack, [*after.values()]), changed)
        yield from _iter_migration_hazards(before, after, declared, steps)


def list_manual_password_changes(comparison: Comparison) -> list[str]:
    """Return the databases whose new password a user must set, so that no rollback undoes it."""
    if not (comparison.rules.keeps_variables and comparison.changes):
        return []
    changes = _map_password_changes(comparison.tx, comparison.before, comparison.after)
    return [name for name, change in changes.items() if change.has_manual_password]


def _map_password_changes(
    tx: Transaction, before: Specs, after: Specs
) -> dict[str, DatabaseChange]:
    """Return the changes of the databases that get another password, by service."""
    return {
        name: change
        for name in sorted(before.keys() & after.keys())
        if (change := compare_databases(tx, before[name], after[name]))
        if change.passwords or change.has_manual_password
    }


def _iter_rollout_hazards(
    before: Specs, after: Specs, databases: Collection[str], in_rollout: Collection[str]
) -> Iterator[Remark]:
    """Yield a blocking hazard for each client whose stable tasks keep the former password."""
    for name in sorted(before.keys() & after.keys() & {*in_rollout}) if databases else ():
        if replaces_credentials(before[name], after[name]):
            yield Remark.hazard(
                HazardKind.CREDENTIAL,
                f"service {name}",
                "its old tasks serve until its rollout ends, but lack the new password of "
                + ", ".join(databases),
                "deploy the password alone with --skip-canary, and the new code afterwards",
            ).as_blocking("rollout", *databases)


def _iter_migration_hazards(
    before: Specs, after: Specs, databases: Collection[str], steps: Iterable[DeployStep]
) -> Iterator[Remark]:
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
                yield Remark.hazard(
                    HazardKind.DOWNTIME,
                    f"service {name}",
                    f"its tasks lack the new password of {', '.join(updated)} until the "
                    f"end of {', '.join(jobs)}",
                    "change the password apart from a long migration, as with `skep secret rotate`",
                )


def _iter_lockout_hazards(
    tx: Transaction, changes: Mapping[str, DatabaseChange], after: Specs
) -> Iterator[Remark]:
    """Name each password that a recipe changes. It blocks if a service keeps the former value."""
    for database, change in changes.items():
        for variable in change.passwords:
            former = change.before.get(variable, "")
            others = (name for name in sorted(after) if name != database)
            stale = [name for name in others if former and has_password(tx, after[name], former)]
            clients = ", ".join(stale) or "any client outside the stack"
            hazard = Remark.hazard(
                HazardKind.CREDENTIAL,
                f"service {database}",
                f"it sets the new {variable} in the server, so the old password stops working",
                f"give the new password to {clients} too",
            )
            yield hazard.as_blocking(variable, *stale) if stale else hazard
