"""The orchestrator's step that moves a replicated service's healthy tasks off drained nodes.

    start-first   create a replacement ──► it is healthy ──► stop the task
    stop-first    create a replacement ──► it can start ───► stop the task, within the budget

A failed replacement is retried. If it is unschedulable, the old task either stops or keeps running
until the deadline: see `_waits_for_node`.
Stops are limited by the service's disruption budget (budget.py). Unhealthy tasks, and all tasks
after the deadline, are replaced at once by `core/restart.py`. Members of replication groups are
stopped by `groups/`.
"""

from __future__ import annotations

from typing import Final

from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.handover import can_start
from manager.orchestrator.core.overlap import explain_stop_first, find_written_source
from manager.orchestrator.core.restart import reschedule
from manager.orchestrator.drain.core.budget import (
    count_drain_stops,
    count_pending_stops,
    is_available,
)
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_expected_to_reconnect, is_temporarily_down
from manager.state.queries.replication import is_group_task
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.reasons.tasks import TaskReason
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

RETRY_DELAY_NS: Final = 5 * SECOND_NS
"""The time between the failure of a replacement and the next attempt."""

_SCHEDULER_DELAY_NS: Final = 2 * SECOND_NS
# Clients belong to other services, whose changes do not reconcile this one.
_CLIENT_CHECK_INTERVAL_NS: Final = SECOND_NS
_RECONNECT_TIMEOUT_NS: Final = MINUTE_NS


def move_drained_tasks(draft: ServiceDraft) -> None:
    """Move tasks off draining nodes. In a rollout, stable and canary have separate budgets."""
    if not draft.has_task_on(is_moving_tasks):
        return
    draft.include(draft.omitted.starting)  # they count against the budget
    for tasks in (tasks for slots in draft.group_by_version() for tasks in slots):
        _stop_replaced_task(draft, tasks)
    for slots in draft.group_by_version():
        _advance_moves(draft, slots)


def _advance_moves(draft: ServiceDraft, slots: tuple[list[Task], ...]) -> None:
    due: list[Task] = []
    preparing: list[Task] = []
    waiting: list[Task] = []
    for tasks in slots:
        old, new = _find_move(draft, tasks)
        if old is None or is_group_task(old):
            continue
        if old.id in draft.view.needed_task_ids:
            draft.wake_at(draft.now_ns + _CLIENT_CHECK_INTERVAL_NS)
        elif new is not None and _may_stop(draft, old, new):
            due.append(old)
        elif new is not None:
            preparing += [new] if new.replaced_task_id else []
        elif _is_retry_delayed(draft, tasks[-1]):
            continue
        elif _stops_first(draft, old):
            waiting.append(old)
        else:
            reschedule(draft, old, TaskState.RUNNING)
    if due or waiting:
        _spend_budget(draft, slots, due, waiting, count_pending_stops(draft, preparing))


def _spend_budget(
    draft: ServiceDraft,
    slots: tuple[list[Task], ...],
    due: list[Task],
    waiting: list[Task],
    preparing_count: int,
) -> None:
    """Stop old tasks and create replacements, as far as the disruption budget allows.

    due:              old tasks that are ready to be stopped.
    waiting:          old tasks that move stop-first and have no replacement yet.
    preparing_count:  the budget reserved for replacements that are still being prepared.
    """
    max_stops = max(count_drain_stops(draft, slots), 0)
    for old in due[:max_stops]:
        draft.set_desired_state(old, TaskState.SHUTDOWN)
    # Create a replacement only when there is budget to stop its old task. Otherwise it could wait
    # past the move timeout, after which it no longer counts against the default budget.
    max_starts = max_stops - len(due) - preparing_count
    for old in waiting[: max(max_starts, 0)]:
        if draft.view.may_hand_over and not is_stateful(draft.service_for(old).spec):
            reschedule(draft, old, TaskState.READY, old.id)
        else:
            draft.set_desired_state(old, TaskState.SHUTDOWN)
            reschedule(draft, old, TaskState.READY)


def _find_move(draft: ServiceDraft, tasks: list[Task]) -> tuple[Task | None, Task | None]:
    """Return a slot's task that has to leave its node, and its replacement, if they exist."""
    runnable = [task for task in tasks if draft.is_runnable(task)]
    old = next((task for task in runnable if is_moving_tasks(draft.nodes.get(task.node_id))), None)
    return old, next((task for task in reversed(runnable) if task is not old), None)


def _stop_replaced_task(draft: ServiceDraft, tasks: list[Task]) -> None:
    old, new = _find_move(draft, tasks)
    if old is not None and new is not None and is_available(draft, new):
        draft.set_desired_state(old, TaskState.SHUTDOWN)


def _stops_first(draft: ServiceDraft, old: Task) -> bool:
    spec, requires_opt_in = draft.service_for(old).spec, draft.view.drains_stop_first
    return bool(explain_stop_first(spec, old.spec, requires_opt_in=requires_opt_in))


def _is_retry_delayed(draft: ServiceDraft, last: Task) -> bool:
    return bool(last.ended_ns) and draft.wait_until(last.ended_ns + RETRY_DELAY_NS)


def _may_stop(draft: ServiceDraft, old: Task, new: Task) -> bool:
    """Return whether a task may stop even though its replacement is not running yet."""
    if new.id in draft.view.pinned_task_ids:
        return True
    if new.replaced_task_id and new.drained_node_id and can_start(draft, old, new):
        return True
    return _is_unschedulable(draft, new) and not _waits_for_node(draft, old, new)


def _waits_for_node(draft: ServiceDraft, old: Task, new: Task) -> bool:
    """Return whether a task keeps running until the deadline if its replacement is unschedulable.

    Release 0.3.0 never waited, and maintenance scripts rely on that. So without the 0.4.0 defaults,
    a task waits only if no other replica is available and its constraints allow another node, and
    below the level 0.4.0 not at all.
    """
    drain = draft.nodes[old.node_id].drain
    if drain is None or not drain.waits_for_jobs:  # started by `docker node update`
        return False
    if TaskReason.NODE_PARTITIONED in new.reasons:  # the other tasks may be unreachable too
        return True
    if not draft.view.has_new_defaults:
        return (
            not draft.view.drains_last_task
            and _fits_elsewhere(draft, old)
            and not _has_available_task_elsewhere(draft)
        )
    # A constraint that only this node meets is the usual way to keep a task with its volume.
    return not find_written_source("volume", old.spec) or _fits_elsewhere(draft, old)


def _has_available_task_elsewhere(draft: ServiceDraft) -> bool:
    return any(draft.omitted.filled.values()) or any(
        is_available(draft, task) and not is_moving_tasks(draft.nodes.get(task.node_id))
        for task in draft.tasks
    )


def _fits_elsewhere(draft: ServiceDraft, old: Task) -> bool:
    service = draft.service_for(old)
    others = (node for node in draft.nodes.values() if node.id != old.node_id)
    return any(meets_constraints(service, node) for node in others)


def _is_unschedulable(draft: ServiceDraft, task: Task) -> bool:
    """Return whether no node can run a replacement, and none is expected to.

    After a leader change or a daemon restart, the scheduler skips nodes until they reconnect.
    """
    if is_temporarily_down(draft.nodes.get(task.node_id)):
        return True
    if not is_refused_by_scheduler(task):
        return False
    node_times_ns = (
        node.meta.updated_ns + (_RECONNECT_TIMEOUT_NS if is_expected_to_reconnect(node) else 0)
        for node in draft.nodes.values()
        if node.spec.Availability == NodeAvailability.ACTIVE
    )
    give_up_ns = max([task.meta.updated_ns, *node_times_ns]) + _SCHEDULER_DELAY_NS
    if draft.now_ns < give_up_ns:
        draft.wake_at(min(give_up_ns, draft.now_ns + _SCHEDULER_DELAY_NS))
    return draft.now_ns >= give_up_ns
