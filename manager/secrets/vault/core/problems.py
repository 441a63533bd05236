"""Store the problems of synced secrets, and only their changes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, TypeAlias

from msgspec.structs import replace

from manager.secrets.core.sync_problems import format_problem_id
from manager.secrets.vault.core.plan import SyncPlan
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.secret import Secret
from manager.state.objects.sync_problem import SyncProblem
from skep.vault.core.sources import DRIVER

SERVER_PROBLEM_ID: Final = DRIVER
"""The id of the problem that affects all secrets."""

Problems: TypeAlias = Mapping[str, SyncProblem | None]
"""Maps ids to their problems, or to None where there is none."""


def describe_outage(reason: str) -> Problems:
    """Return the problem of a Vault that serves no secret."""
    return {SERVER_PROBLEM_ID: SyncProblem(id=SERVER_PROBLEM_ID, reason=reason)}


def describe_problems(secrets: Iterable[Secret], plan: SyncPlan) -> Problems:
    """Return the problems of a group's secrets, after a read that was no outage."""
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
    """Create, change and remove problems; return the changes. Skip secrets removed meanwhile."""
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
