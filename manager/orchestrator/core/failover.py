"""Replace the tasks of a down node whose containers are still reachable from other nodes.

    node down ──► create the replacement ──► it is healthy ──► stop the old task
                    meanwhile, the old task keeps serving traffic

A task with persistent volumes cannot overlap with its replacement, so the replacement waits for the
volumes, as in a stop-first update. If the node reconnects first, the replacement is a duplicate and
the old task is kept. A task that is pinned to its node by a volume claim also keeps its desired
state while the node is unreachable, since it could not be started anywhere else.

The stand-ins for the tasks of a silent node (stand_ins.py) start in the same way.
"""

from __future__ import annotations

from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.defaults import restart_policy
from manager.orchestrator.core.draft import ServiceDraft
from manager.orchestrator.drain.core.lifecycle import is_healthy
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_cluster_mounts, may_mount_data
from manager.state.queries.node_status import is_silent, is_up
from skep.api.types.nodes import NodeAvailability
from skep.api.types.tasks import RestartCondition, TaskState


def may_serve_until_replaced(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task on a down or silent node stays while its replacement starts."""
    node = draft.nodes.get(task.node_id)
    if is_silent(node):
        return may_have_stand_in(draft, task)
    if node is None or is_up(node) or not (node.is_serving or _may_wait_for_node(draft, task)):
        return False
    if not task.slot or task.desired_state is not TaskState.RUNNING or not is_healthy(task):
        return False
    return node.spec.Availability != NodeAvailability.DRAIN or may_overlap(draft, task)


def may_have_stand_in(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task is on a silent node, and a second task may run in its slot."""
    node = draft.nodes.get(task.node_id)
    if node is None or not node.is_silent or node.spec.Availability == NodeAvailability.DRAIN:
        return False
    if not draft.view.allows_stand_ins or has_claim(draft, task) or may_mount_data(task.spec):
        return False
    return task.desired_state is TaskState.RUNNING and is_healthy(task)


def may_overlap(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task and its replacement share no data, and so may run concurrently."""
    return not has_claim(draft, task) and not list_cluster_mounts(task.spec)


def has_claim(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a volume claim pins a task to its node."""
    return is_stateful(draft.service_for(task).spec) or draft.view.has_claims


def _may_wait_for_node(draft: ServiceDraft, task: Task) -> bool:
    """Return whether a task is pinned to its node, and would be restarted after a power loss."""
    if not draft.view.may_hand_over or not has_claim(draft, task):
        return False
    policy = restart_policy(task.spec)
    may_restart = policy.condition is not RestartCondition.NONE and not policy.max_attempts
    return may_restart and draft.service.job is None


def has_healthy_successor(draft: ServiceDraft, tasks: list[Task]) -> bool:
    """Return whether a slot has a healthy, runnable task on a node that is up."""
    return any(
        draft.is_runnable(task) and is_healthy(task) and is_up(draft.nodes.get(task.node_id))
        for task in tasks
    )
