"""Task reaper: delete removed tasks, and ended tasks beyond `--task-history-limit`.

The limit applies to each slot, that is, to the successive tasks of one replica.
"""

from __future__ import annotations

from manager.orchestrator.core.actions import DeleteTask
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.draft import get_slot_key
from manager.orchestrator.core.failed_rotations import list_working_ids
from manager.orchestrator.core.view import ServiceView
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from skep.api.types.services import UpdateState
from skep.api.types.tasks import TaskState

_MAX_RETAINED_ATTEMPTS = 100
"""Caps the task history, since each retained task keeps a container on its node."""

_UPDATING_STATES = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)


def reap(view: ServiceView) -> list[DeleteTask]:
    """Return the tasks to delete: removed tasks, and the oldest beyond the history limit.

    Never deletes a task that may still be running. A slot's last task is kept too, because it
    records that the slot was filled and how often it was restarted. Tasks created by an update in
    progress are kept, since their states determine the outcome of the update.
    """
    deletions = []
    slots: dict[int | str, list[Task]] = {}
    for task in view.tasks:
        is_removed = task.desired_state >= TaskState.REMOVE
        if _is_reapable(task) and (is_removed or task.status.State is TaskState.ORPHANED):
            deletions.append(DeleteTask(task.id))
        else:
            slots.setdefault(get_slot_key(task), []).append(task)
    limit = _retention_limit(view)
    if limit >= 0:
        for tasks in slots.values():
            deletions += map(DeleteTask, _select_tasks_to_prune(view, tasks, limit))
    return deletions


def _retention_limit(view: ServiceView) -> int:
    """Return the number of tasks to keep per slot.

    The history limit is raised if necessary, to keep every attempt up to `--restart-max-attempts`.
    """
    attempts = restart_policy(view.service.spec.TaskTemplate).max_attempts
    if view.history_limit <= 0 or not attempts:
        return view.history_limit
    return max(view.history_limit, min(attempts + 1, _MAX_RETAINED_ATTEMPTS))


def _select_tasks_to_prune(view: ServiceView, tasks: list[Task], history_limit: int) -> list[str]:
    """Return the tasks beyond a slot's history limit."""
    tasks.sort(key=lambda task: (task.meta.created_ns, task.id))
    *older, last = tasks
    history = [
        task
        for task in older
        if _is_reapable(task) and not _is_monitored_by_update(view.service, task)
    ]
    excess = len(history) - max(history_limit - _is_reapable(last), 0)
    if excess <= 0:
        return []
    # The last task that has worked goes last: a failed rotation returns to its secrets.
    if worked := [task for task in history if list_working_ids(task, task.ended_ns)]:
        kept = max(worked, key=lambda task: task.ended_ns)
        history.sort(key=lambda task: task is kept)
    return [task.id for task in history[:excess]]


def _is_reapable(task: Task) -> bool:
    """Return whether a task can be deleted: it should not run, and no agent is running it."""
    is_runnable = task.desired_state <= TaskState.COMPLETE
    is_known_to_agent = TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING
    return not is_runnable and not is_known_to_agent


def _is_monitored_by_update(service: Service, task: Task) -> bool:
    status = service.update_status
    is_updating = status is not None and status.State in _UPDATING_STATES
    belongs_to_update = task.attempt == 0 or task.reload is not None
    return is_updating and belongs_to_update and task.spec_version == service.spec_version
