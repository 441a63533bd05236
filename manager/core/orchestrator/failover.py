"""Replace the tasks of a node that is down, but whose containers other nodes still reach.

    node down ──► create the replacement ──► it is healthy ──► stop the old task
                    the old task *stands in*, and keeps its traffic

A task with data cannot overlap with its replacement, which waits for the data as in any stop-first
handover. If the node returns first, the replacement is a duplicate, and the old task stays.
"""

from __future__ import annotations

from api.types.nodes import NodeAvailability
from api.types.tasks import TaskState
from manager.claims.core.labels import is_stateful
from manager.core.objects.task import Task
from manager.core.orchestrator.draft import ServiceDraft
from manager.core.orchestrator.view import is_down_but_serving, is_up
from manager.core.scheduler.requirements import list_cluster_mounts
from manager.drain.core.lifecycle import is_healthy


def may_stand_in(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task of a down node keeps serving until a replacement does."""
    node = draft.nodes.get(task.node_id)
    if node is None or not is_down_but_serving(node):
        return False
    if not task.slot or task.desired_state is not TaskState.RUNNING or not is_healthy(task):
        return False
    return node.spec.Availability != NodeAvailability.DRAIN or may_overlap(draft, task)


def may_overlap(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task's replacement may start beside it: they share no data."""
    has_data = is_stateful(draft.service_for(task).spec) or draft.view.has_claims
    return not has_data and not list_cluster_mounts(task.spec)


def has_healthy_successor(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether one of a slot's tasks serves on a node that is up."""
    return any(
        draft.is_runnable(task) and is_healthy(task) and is_up(draft.nodes.get(task.node_id))
        for task in tasks
    )
