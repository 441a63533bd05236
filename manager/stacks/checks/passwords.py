"""Find the clients that a change of a database's password locks out."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping

from manager.orchestrator.claims.core.initial_settings import DatabaseChange, compare_databases
from manager.orchestrator.core.database_passwords import list_password_variables
from manager.stacks.checks.comparison import Comparison
from manager.stacks.checks.databases import (
    has_password,
    hide_foreign_contents,
)
from manager.stacks.core.dependency_graph import build_graph, order_steps
from manager.stacks.core.members import Specs
from manager.stacks.core.remarks import Remark
from manager.stacks.credentials.unfinished import replaces_credentials
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import DeployStep
from manager.state.queries.password_copies import PasswordCopy, PasswordSearch
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import DeployPhase


def check_clients(comparison: Comparison) -> Iterator[Remark]:
    """Name the clients that lack a database's new password, for good or for a while."""
    before, after = comparison.before, comparison.after
    changes = _map_password_changes(comparison.tx, before, after)
    yield from _iter_lockout_hazards(comparison, changes)
    declared = [name for name, change in changes.items() if change.passwords]
    databases = changes if comparison.rules.keeps_variables else declared
    in_rollout = [change.Name for change in comparison.changes if change.Strategy]
    yield from _iter_rollout_hazards(before, after, databases, in_rollout)
    if declared:
        changed = after.keys() & {c.Name for c in comparison.changes if c.Kind == "service"}
        steps = order_steps(build_graph(comparison.stack, [*after.values()]), changed)
        yield from _iter_migration_hazards(before, after, declared, steps)


def check_copies(comparison: Comparison) -> Iterator[Remark]:
    """Block a change that leaves a service with a password that its database has replaced."""
    if not comparison.rules.searches_passwords:
        return
    tx, before, after = comparison.tx, comparison.before, comparison.after
    search = PasswordSearch(tx, after.values())
    for database in sorted(before.keys() & after.keys()):
        if not list_password_variables(after[database]):
            continue
        change = compare_databases(tx, before[database], after[database])
        replaced = search.list_replaced_accounts(before[database]).values() if change else ()
        earlier = [account for _, account in search.iter_former_accounts(after[database])]
        # Without a recipe, the server may have kept the password that its clients still have.
        gains_recipe = not list_password_variables(before[database])
        for name, spec in sorted(after.items()):
            visible = hide_foreign_contents(comparison, spec)
            copies = [copy for account in replaced for copy in search.find_copies(visible, account)]
            old = None if gains_recipe else before.get(name)
            for account in earlier if spec != old else ():
                copies += search.find_returning_copies(old, visible, account)
            if copies:
                yield _describe_copies(database, name, copies)


def _describe_copies(database: str, service: str, copies: Collection[PasswordCopy]) -> Remark:
    titles = sorted({copy.title for copy in copies})
    verb = "has" if any(copy.is_certain for copy in copies) else "may have"
    return Remark.hazard(
        HazardKind.CREDENTIAL,
        f"service {service}",
        f"it {verb} a former password of {database} in {', '.join(titles)}, and cannot log in "
        "with that",
        "put the new password there too",
    ).as_blocking(database, *titles)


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
    comparison: Comparison, changes: Mapping[str, DatabaseChange]
) -> Iterator[Remark]:
    """Name each password that a recipe changes, for the levels that lack `check_copies`."""
    if comparison.rules.searches_passwords:
        return
    tx, after = comparison.tx, comparison.after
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
