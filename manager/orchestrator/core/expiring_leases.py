"""Replace tasks whose leased secrets are about to expire, using the service's update policy.

A node reports `LEASE_EXPIRING` for a task that cannot reload its credentials at runtime. The
replacement has the same spec, and refers to the old task in `ending_task_id`. It counts against the
policy's parallelism until it is running, so if Vault fails, the remaining tasks keep running. The
replacement does not count as an update of the service.
"""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.defaults import UpdateSettings
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.handover import (
    fall_back_to_stop_first,
    list_handovers,
    replace_stop_first,
)
from manager.orchestrator.drain.core.budget import count_update_stops
from manager.orchestrator.drain.core.moves import RETRY_DELAY_NS
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_BUDGET_POLL_NS: Final = SECOND_NS


def replace_tasks_with_expiring_leases(draft: ServiceDraft) -> None:
    """Replace tasks whose leases are about to expire, oldest first.

    In a rollout, stable and canary tasks are replaced in separate batches.
    """
    if not any(task.ending_task_id or has_expiring_lease(task) for task in draft.tasks):
        return
    _stop_replaced_tasks(draft)
    policy = draft.get_update_policy()
    for slots in draft.group_by_version():
        idle = [tasks for tasks in slots if not _is_busy(draft, tasks, policy)]
        expiring = [task for tasks in idle if (task := _find_task_to_replace(draft, tasks))]
        expiring.sort(key=lambda task: task.running_ns)
        busy_count = len(slots) - len(idle)
        capacity = max(policy.parallelism - busy_count, 0) if policy.parallelism else None
        for task in expiring[:capacity]:
            _replace(draft, task, policy)


def has_expiring_lease(task: Task) -> bool:
    """Return whether a running task's node has reported that its lease is about to expire."""
    return task.status.State is TaskState.RUNNING and TaskReason.LEASE_EXPIRING in task.reasons


def _stop_replaced_tasks(draft: ServiceDraft) -> None:
    """Stop each old task whose replacement runs. Use stop-first if the replacement does not fit."""
    runnable = {task.id: task for task in draft.tasks if draft.is_runnable(task)}
    for task in runnable.values():
        old = runnable.get(task.ending_task_id)
        if old is not None and task.status.State is TaskState.RUNNING:
            draft.set_desired_state(old, TaskState.SHUTDOWN)
        elif old is not None:
            fall_back_to_stop_first(draft, [old], task, draft.get_running_version(old))


def _is_busy(draft: ServiceDraft, tasks: list[Task], policy: UpdateSettings) -> bool:
    """Return whether a slot counts against the policy's parallelism.

    It does if its replacement is starting, has just failed, or is waiting out the update delay.
    """
    if not tasks or not tasks[-1].ending_task_id:
        return False
    newest = tasks[-1]
    if not draft.is_runnable(newest):
        until_ns = newest.ended_ns + RETRY_DELAY_NS
    elif newest.status.State is TaskState.RUNNING:
        monitor_ns = policy.monitor_ns if newest.attempt else 0  # it may crash again soon
        until_ns = newest.running_ns + max(policy.delay_ns, monitor_ns)
    else:
        return True
    return draft.wait_until(until_ns)


def _find_task_to_replace(draft: ServiceDraft, tasks: list[Task]) -> Task | None:
    """Return a slot's task if its lease is about to expire and nothing else is replacing it."""
    runnable = [task for task in tasks if draft.is_runnable(task)]
    if len(runnable) != 1 or not has_expiring_lease(runnable[0]):
        return None
    return runnable[0] if is_up(draft.nodes.get(runnable[0].node_id)) else None


def _replace(draft: ServiceDraft, task: Task, policy: UpdateSettings) -> None:
    version = draft.get_running_version(task)
    if policy.is_start_first:
        draft.create(
            draft.target_state,
            slot=task.slot,
            node_id="" if task.slot else task.node_id,
            version=version,
            ending_task_id=task.id,
            is_replacement=True,
        )
        return
    max_stops = count_update_stops(draft)
    if max_stops is not None and max_stops <= len(list_handovers(draft, draft.tasks)):
        draft.wake_at(draft.now_ns + _BUDGET_POLL_NS)
    else:
        replace_stop_first(draft, [task], version=version, ending_task_id=task.id)
