"""The orchestrator's step that moves a replicated service's healthy tasks off drained nodes.

    start-first   create a replacement ──► it is healthy ──► stop the task
                     ▲        └──────────► no node fits ───► stop the task, within the budget
                     └──────── it failed
    stop-first    stop the task, within the budget ──► its replacement starts

Unhealthy tasks, and all tasks after the deadline, are displaced by `orchestrator/restart.py`.
"""

from __future__ import annotations

from typing import Final

from api.types.nodes import NodeAvailability
from api.types.tasks import TaskState
from manager.core.dispatcher.node_status import is_awaited
from manager.core.objects.task import Task
from manager.core.orchestrator.defaults import SECOND_NS
from manager.core.orchestrator.draft import ServiceDraft
from manager.core.orchestrator.restart import reschedule
from manager.core.orchestrator.view import is_refused_by_scheduler, is_temporarily_down
from manager.drain.core.budget import count_drain_stops, is_available
from manager.drain.core.lifecycle import is_moving_tasks
from manager.drain.core.order import explain_stop_first

RETRY_DELAY_NS: Final = 5 * SECOND_NS
"""The time between the failure of a replacement and the next attempt."""

_SCHEDULER_DELAY_NS: Final = 2 * SECOND_NS
_RECONNECT_TIMEOUT_NS: Final = 60 * SECOND_NS


def move_drained_tasks(draft: ServiceDraft) -> None:
    """Advance each move. In a rollout, a task stays on its side, and each side has the budget."""
    if not any(is_moving_tasks(draft.nodes.get(task.node_id)) for task in draft.tasks):
        return
    draft.include(draft.omitted.starting)  # they count against the budget
    for tasks in (tasks for side in draft.sides() for tasks in side):
        _stop_replaced_task(draft, tasks)
    for side in draft.sides():
        waiting = [(task, tasks) for tasks in side if (task := _start_first(draft, tasks))]
        if not waiting:
            continue
        for task, tasks in waiting[: max(count_drain_stops(draft, side), 0)]:
            draft.set_desired_state(task, TaskState.SHUTDOWN)
            if sum(map(draft.is_runnable, tasks)) == 1:
                reschedule(draft, task, TaskState.READY)


def _find_move(draft: ServiceDraft, tasks: list[Task]) -> tuple[Task | None, Task | None]:
    """Return a slot's task that has to leave its node, and its replacement, if they exist."""
    runnable = [task for task in tasks if draft.is_runnable(task)]
    old = next((task for task in runnable if is_moving_tasks(draft.nodes.get(task.node_id))), None)
    return old, next((task for task in reversed(runnable) if task is not old), None)


def _stop_replaced_task(draft: ServiceDraft, tasks: list[Task]) -> None:
    old, new = _find_move(draft, tasks)
    if old is not None and new is not None and is_available(draft, new):
        draft.set_desired_state(old, TaskState.SHUTDOWN)


def _start_first(draft: ServiceDraft, tasks: list[Task]) -> Task | None:
    """Start a slot's replacement if it is due; return the slot's task if that has to stop first."""
    old, new = _find_move(draft, tasks)
    if old is None:
        return None
    if new is not None:
        return old if has_no_node(draft, new) else None
    if explain_stop_first(
        draft.service_for(old).spec, old.spec, needs_label=draft.view.drains_stop_first
    ):
        return old
    retry_ns = tasks[-1].ended_ns + RETRY_DELAY_NS if tasks[-1].ended_ns else 0
    if draft.now_ns < retry_ns:
        draft.wake_at(retry_ns)
    else:
        reschedule(draft, old, TaskState.RUNNING)
    return None


def has_no_node(draft: ServiceDraft, task: Task) -> bool:
    """Return whether no node can run a replacement, and none is expected to.

    After a leader change or a daemon's restart, the scheduler refuses nodes until they reconnect.
    """
    if is_temporarily_down(draft.nodes.get(task.node_id)):
        return True
    if not is_refused_by_scheduler(task):
        return False
    node_times_ns = (
        node.meta.updated_ns + (_RECONNECT_TIMEOUT_NS if is_awaited(node) else 0)
        for node in draft.nodes.values()
        if node.spec.Availability == NodeAvailability.ACTIVE
    )
    final_ns = max([task.meta.updated_ns, *node_times_ns]) + _SCHEDULER_DELAY_NS
    if draft.now_ns < final_ns:
        draft.wake_at(min(final_ns, draft.now_ns + _SCHEDULER_DELAY_NS))
    return draft.now_ns >= final_ns
