"""Record the sync problems of Vault secrets, and detect values that change on every read."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.reporting.finding import FindingSubject
from manager.secrets.core.sync_problems import format_problem_id
from manager.secrets.vault.core.groups import is_current_synced, parse_member
from manager.secrets.vault.core.plan import SyncPlan
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret, SyncProblem
from manager.state.queries.secret_versions import list_versions
from skep.api.labels.table.vault import VAULT_MODE, VAULT_PATH
from skep.api.types.deploys.contents import Cause
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.vault.core.sources import DRIVER

SERVER_PROBLEM_ID: Final = DRIVER
"""The id of the problem that records a Vault outage."""

Problems: TypeAlias = Mapping[str, SyncProblem | None]
"""Maps each problem id to its problem, or to None if the problem should be cleared."""

_UNSTABLE_VERSIONS: Final = 4


def describe_outage(reason: str) -> Problems:
    """Return the problem record for a Vault outage, which affects all secrets."""
    return {SERVER_PROBLEM_ID: SyncProblem(id=SERVER_PROBLEM_ID, reason=reason)}


def describe_problems(secrets: Iterable[Secret], plan: SyncPlan) -> Problems:
    """Return the problems of a group's secrets, after a read that reached Vault."""
    problems: dict[str, SyncProblem | None] = {SERVER_PROBLEM_ID: None}
    for secret in secrets:
        name = secret.spec.Name
        problem_id = format_problem_id(name)
        problems[problem_id] = None
        if reason := plan.failures.get(name) or plan.rollbacks.get(name):
            problems[problem_id] = SyncProblem(
                id=problem_id,
                reason=reason,
                secret_id=secret.id,
                secret_name=name,
                stack=get_owner(secret),
                is_rollback=name in plan.rollbacks,
            )
    return problems


def select_changed(state: View | Transaction, problems: Problems) -> Problems:
    """Return the problems that differ from the stored ones."""
    rows = state.sync_problems
    return {
        problem_id: problem
        for problem_id, problem in problems.items()
        if _get_reason(rows.get(problem_id)) != _get_reason(problem)
    }


def store_problems(tx: Transaction, problems: Problems) -> Problems:
    """Create, update and remove problems, skipping those of deleted secrets; return the changes."""
    changed = {
        problem_id: problem
        for problem_id, problem in select_changed(tx, problems).items()
        if problem is None or not problem.secret_id or problem.secret_id in tx.secrets
    }
    for problem_id, problem in changed.items():
        stored = tx.sync_problems.get(problem_id)
        if problem is None:
            tx.sync_problems.remove(problem_id)
        elif stored is None:
            tx.sync_problems.create(problem)
        else:
            tx.sync_problems.update(replace(problem, meta=stored.meta))
    return changed


def _get_reason(problem: SyncProblem | None) -> str:
    return "" if problem is None else problem.reason


def list_synced_secrets(view: View) -> list[Secret]:
    """Return the current versions of the synced secrets."""
    return [
        secret for secret in view.secrets.by(label=VAULT_PATH.name) if is_current_synced(secret)
    ]


def check_unstable_secrets(view: View, now_ns: int) -> Iterator[Finding]:
    """Warn about synced secrets for which every read creates a version and triggers a rollout."""
    for secret in list_synced_secrets(view):
        if _changes_on_every_read(view, secret, now_ns):
            name = secret.spec.Name
            message = (
                "got a new version at each of its last reads; if Vault makes a value for each "
                f"read, use the label {VAULT_MODE}=leased"
            )
            command = f"skep secret history {shlex.quote(name)}"
            yield FindingSubject("secret", name).report(Level.WARNING, "unstable", message, command)


def _changes_on_every_read(view: View, secret: Secret, now_ns: int) -> bool:
    """Return whether each of the last few polls has created a new version."""
    if not secret.records or secret.records[-1].cause is not Cause.SYNCED:
        return False
    versions = list_versions(view.secrets, secret.spec.Name)[-_UNSTABLE_VERSIONS:]
    records = [version.records[-1] for version in versions]
    if len(records) < _UNSTABLE_VERSIONS or any(r.cause is not Cause.SYNCED for r in records):
        return False
    times_ns = [record.created_ns for record in records]
    limit_ns = parse_member(secret)[1].interval_s * 1.5e9
    return all(later - earlier < limit_ns for earlier, later in pairwise([*times_ns, now_ns]))
