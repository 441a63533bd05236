"""Decide which tasks have an address on their networks, and which of them receive traffic.

A task is a *member* of its networks from its assignment until it ends. It is a *target* of its
service's load balancer only while it is healthy and its desired state is running. Nodes therefore
learn its address before the first connection is made, and keep it until the last has closed.
"""

from __future__ import annotations

from manager.state.core.query import View
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up, may_get_traffic
from skep.api.reasons.tasks import TaskReason
from skep.api.types.tasks import TaskState


def is_live_task(task: Task) -> bool:
    """Return whether a task is assigned to a node and has not ended."""
    return bool(task.node_id) and TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING


def is_target(task: Task) -> bool:
    """Return whether a task may receive traffic."""
    return (
        is_live_task(task)
        and task.status.State is TaskState.RUNNING
        and TaskReason.FAILS_HEALTH_CHECK not in task.reasons
        and task.desired_state <= TaskState.RUNNING
    )


def gets_traffic(view: View, task: Task) -> bool:
    """Return whether a task is a target, and its node is reachable.

    If a node is down, no agent reports task failures, and a global service's task there is never
    replaced. Such a task receives traffic only while its service has no target on a live node.
    """
    node = view.nodes.get(task.node_id)
    if not is_target(task) or not may_get_traffic(node):
        return False
    if task.slot or is_up(node):
        return True
    others = map(view.tasks.require, view.tasks.list_ids(service=task.service_id))
    return not any(
        is_target(other) and is_up(peer := view.nodes.get(other.node_id)) and may_get_traffic(peer)
        for other in others
    )


def is_target_of(view: View, task: Task, service_id: str, network_id: str) -> bool:
    """Return whether a task is a target of a service on a network, and gets traffic."""
    is_attached = any(network.network_id == network_id for network in task.networks)
    return is_attached and task.service_id == service_id and gets_traffic(view, task)
