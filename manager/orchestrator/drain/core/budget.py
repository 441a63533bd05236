"""A service's disruption budget: how many of its slots may be without a healthy task.

Drains and rolling updates stop a healthy task only if the budget allows it. They share one budget,
since both count the same stored tasks in the same reconciliation.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.orchestrator.core.move import MOVE_TIMEOUT_NS
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.labels.table.services import MAX_UNAVAILABLE
from skep.api.types.services import ServiceSpec

_DEFAULT_PERCENT: Final = 25


def get_budget(spec: ServiceSpec) -> int | None:
    """Return a service's budget in slots, rounded up; None if its label is absent or invalid."""
    budget = MAX_UNAVAILABLE.find(spec.Labels)
    if budget is None or spec.Mode.Replicated is None:
        return None
    number, is_percentage = budget
    return _to_slots(spec, number) if is_percentage else number


def count_drain_stops(draft: ServiceDraft, slots: Iterable[list[Task]]) -> int:
    """Return how many healthy tasks in these slots a drain may stop now.

    Only slots that will soon recover count against the default budget, so it never blocks a drain.
    """
    spec, unavailable = draft.service.spec, _list_unavailable(draft, slots)
    if (budget := get_budget(spec)) is not None:
        return budget - len(unavailable)
    recovering_count = sum(_is_recovering(draft, tasks[-1]) for tasks in unavailable)
    return _to_slots(spec, _DEFAULT_PERCENT) - recovering_count


def count_update_stops(draft: ServiceDraft) -> int | None:
    """Return how many healthy tasks a stop-first update may stop now; None for no limit.

    A budget of 0 counts as 1, since the user has asked for an update that stops tasks first.
    """
    budget = get_budget(draft.service.spec)
    if budget is None or is_rolling_back_immediately(draft.service):
        return None
    unavailable = _list_unavailable(draft, draft.slots().values())
    return max(budget, 1) - len(unavailable) - len(draft.omitted.starting)


def count_pending_stops(draft: ServiceDraft, replacements: Iterable[Task]) -> int:
    """Return how much budget to reserve for replacements whose old tasks have not stopped yet."""
    has_budget = get_budget(draft.service.spec) is not None
    return sum(has_budget or _is_recovering(draft, task) for task in replacements)


def is_available(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task is healthy on a node that is up, and has not been told to stop."""
    return draft.is_runnable(task) and is_healthy(task) and is_up(draft.nodes.get(task.node_id))


def _list_unavailable(draft: ServiceDraft, slots: Iterable[list[Task]]) -> list[list[Task]]:
    """Return the runnable tasks of each slot that should have an available task, but has none."""
    runnable = ([task for task in tasks if draft.is_runnable(task)] for tasks in slots)
    return [tasks for tasks in runnable if tasks and not any(is_available(draft, t) for t in tasks)]


def _is_recovering(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task is likely to run soon; if so, recheck at the move timeout."""
    is_stuck = task.running_ns or task.consecutive_early_exits or is_refused_by_scheduler(task)
    return not is_stuck and draft.wait_until(task.meta.created_ns + MOVE_TIMEOUT_NS)


def _to_slots(spec: ServiceSpec, percent: int) -> int:
    return -(-get_replicas(spec) * percent // 100)
