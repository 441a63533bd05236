"""Stop duplicate tasks, which a failure can leave behind in a slot (the position of a replica)."""

from __future__ import annotations

from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.failover import may_serve_until_replaced
from manager.orchestrator.core.move import is_move_in_progress
from manager.orchestrator.drain.core.lifecycle import is_drain_replacement
from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState


def stop_duplicates(draft: ServiceDraft) -> None:
    """Stop all but one of a slot's running tasks.

    An old task and its replacement are not duplicates. They overlap during a start-first update,
    while a drain or rebalancing moves a task to another node, when a lease is about to expire,
    and while the old task's node is down but still serving.
    """
    for tasks in draft.slots().values():
        runnable = [task for task in tasks if draft.is_runnable(task)]
        if len(runnable) < 2:
            continue
        expiring_ids = {task.ending_task_id for task in runnable}
        runnable = [
            t
            for t in runnable
            if t.id not in expiring_ids and not may_serve_until_replaced(draft, t)
        ]
        dirty = [task for task in runnable if _is_dirty(draft, task)]
        clean = [
            task
            for task in runnable
            if task not in dirty and not is_drain_replacement(task, runnable, draft.nodes)
        ]
        # An update cancels a move: the task will be replaced anyway.
        if is_move_in_progress(draft, runnable) and (clean or draft.view.stable is not None):
            continue
        for group in (*draft.split_by_version(clean), *draft.split_by_version(dirty)):
            ranked = sorted(group, key=_keep_order)
            for task in ranked[1:]:
                is_redundant = _is_unneeded_replacement(task, ranked[0])
                draft.set_desired_state(
                    task, TaskState.REMOVE if is_redundant else TaskState.SHUTDOWN
                )


def _is_unneeded_replacement(task: Task, kept: Task) -> bool:
    """Return whether a task is an unstarted replacement for a task whose node has reconnected.

    Such a task is deleted: as the slot's newest task, it would keep showing a stale wait reason.
    """
    is_replacement = task.replaced_task_id == kept.id and task.spec_version == kept.spec_version
    return is_replacement and task.desired_state is TaskState.READY


def _keep_order(task: Task) -> tuple[bool, int]:
    """Return a sort key that puts the task to keep first: running tasks, then older tasks."""
    return (task.status.State is not TaskState.RUNNING, task.meta.created_ns)


def _is_dirty(draft: ServiceDraft, task: Task) -> bool:
    return needs_update(draft.service_for(task), task, draft.nodes.get(task.node_id))
