"""An update that has moved all tasks to nodes which the others cannot reach."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.draft import ServiceDraft
from skep.process.times import SECOND_NS

STRANDED_REASON: Final = "all new tasks are on nodes that are cut off from their networks"


def explain_stranded(draft: ServiceDraft, started_ns: int) -> str:
    """Return why an update must not count as complete yet; "" if it may.

    The scheduler learns of a broken path only once a task uses it, which can be too late. Tasks
    that were cut off before the update too do not hold it up.
    """
    if not draft.view.cut_off or draft.view.omitted is not None:
        return ""
    runnable = [*filter(draft.is_runnable, draft.tasks)]
    cut_off_ids = draft.view.cut_off.select(runnable[0]) if runnable else frozenset()
    if not runnable or any(task.node_id not in cut_off_ids for task in runnable):
        return ""
    has_left_reachable_node = any(
        task.running_ns
        and task.node_id not in cut_off_ids
        and task.meta.updated_ns >= started_ns > task.meta.created_ns
        for task in draft.tasks
    )
    if not has_left_reachable_node:
        return ""
    draft.wake_at(draft.now_ns + SECOND_NS)  # paths are not in the store, so no event tells
    return STRANDED_REASON
