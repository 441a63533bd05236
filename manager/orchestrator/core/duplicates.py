"""Stop duplicate tasks, which a failure can leave behind in a slot (the position of a replica)."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.core.failover import may_serve_until_replaced
from manager.orchestrator.core.move import is_move_in_progress
from manager.orchestrator.drain.core.lifecycle import is_drain_replacement, is_healthy
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_session
from skep.api.types.tasks import TaskState
from skep.process.times import SECOND_NS

_RETURN_DELAY_NS: Final = 5 * SECOND_NS
"""The time for a node that has returned to report ended tasks, and for peers to use it again."""


def stop_duplicates(draft: ServiceDraft) -> None:
    """Stop all but one of a slot's running tasks.

    An old task and its replacement are not duplicates. They overlap during a start-first update,
    while a drain or rebalancing moves a task to another node, when a lease is about to expire,
    and while the old task's node is silent, or down but still serving.
    """
    for tasks in draft.slots().values():
        runnable = [task for task in tasks if draft.is_runnable(task)]
        if len(runnable) < 2:
            continue
        expiring_ids = {task.ending_task_id for task in runnable}
        runnable = [
            t
            for t in runnable
            if t.id not in expiring_ids
            and not may_serve_until_replaced(draft, t)
            and not _is_needed_stand_in(draft, t, runnable)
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
                is_redundant = _is_unneeded_replacement(draft, task, ranked[0])
                draft.set_desired_state(
                    task, TaskState.REMOVE if is_redundant else TaskState.SHUTDOWN
                )


def _is_needed_stand_in(draft: ServiceDraft, task: Task, slot: list[Task]) -> bool:
    """Return whether a task serves in place of a task whose node is away, or has just returned."""
    old = next((other for other in slot if other.id == task.replaced_task_id), None)
    node = None if old is None else draft.nodes.get(old.node_id)
    if node is None or not draft.view.allows_stand_ins or not is_healthy(task):
        return False
    since_ns = node.meta.updated_ns if has_session(node) else draft.now_ns
    # A time far in the future comes from a clock that has since been set back.
    is_plausible = since_ns <= draft.now_ns + _RETURN_DELAY_NS
    return is_plausible and draft.wait_until(since_ns + _RETURN_DELAY_NS)


def _is_unneeded_replacement(draft: ServiceDraft, task: Task, kept: Task) -> bool:
    """Return whether a task is a stand-in or an unstarted replacement for a task that is back.

    Such a task is deleted: as the slot's newest task, it would keep showing a stale state.
    """
    if task.replaced_task_id != kept.id:
        return False
    is_unstarted = task.spec_version == kept.spec_version and task.desired_state is TaskState.READY
    return is_unstarted or draft.view.allows_stand_ins


def _keep_order(task: Task) -> tuple[bool, int]:
    """Return a sort key that puts the task to keep first: running tasks, then older tasks."""
    return (task.status.State is not TaskState.RUNNING, task.meta.created_ns)


def _is_dirty(draft: ServiceDraft, task: Task) -> bool:
    return needs_update(draft.service_for(task), task, draft.nodes.get(task.node_id))
