"""Detect rebalancing moves, in which a task and its replacement on another node briefly overlap."""

from __future__ import annotations

from manager.orchestrator.core.draft import ServiceDraft
from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

MOVE_TIMEOUT_NS = MINUTE_NS
"""A move is cancelled if the replacement is not running within this time."""


def is_move_in_progress(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether `tasks` are a running task and its replacement on another node.

    `tasks` are the runnable tasks of one slot (replica).
    """
    if not draft.view.should_rebalance or len(tasks) != 2:
        return False
    old, new = sorted(tasks, key=creation_order)
    return (
        old.status.State is TaskState.RUNNING
        and not (draft.view.allows_stand_ins and new.replaced_task_id)
        and bool(new.node_id)
        and new.node_id != old.node_id
        and draft.now_ns < new.meta.created_ns + MOVE_TIMEOUT_NS
    )


def creation_order(task: Task) -> tuple[int, str]:
    """Return a sort key that puts older tasks first."""
    return (task.meta.created_ns, task.id)
