"""Decide when a one-off task is stopped, and when it is deleted."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.state.core.query import View
from manager.state.objects.task import OneOff, Task
from manager.state.queries.cluster_network import find_network
from manager.state.queries.node_status import is_up, may_keep_tasks
from skep.api.types.tasks import TaskState


def clean_up(view: View, task: Task, *, is_abandoned: bool) -> Task | None:
    """Return a one-off task as it should be stored; None to delete it.

    A task that the managers stop stays until its client has gone, so that the client learns why.
    """
    if is_abandoned or task.desired_state is TaskState.REMOVE:
        return None if _may_delete(view, task) else replace(task, desired_state=TaskState.REMOVE)
    is_live = task.desired_state <= TaskState.COMPLETE and task.status.State <= TaskState.RUNNING
    if is_live and (reason := _find_stop_reason(view, task)):
        return replace(task, desired_state=TaskState.SHUTDOWN, one_off=OneOff(stop_reason=reason))
    return task


def _may_delete(view: View, task: Task) -> bool:
    """Return whether no node will report on a task.

    A lost node removes the container when it returns. Only a cluster volume must wait for that.
    """
    if not TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING:
        return True
    return not is_up(view.nodes.get(task.node_id)) and not task.volumes


def _find_stop_reason(view: View, task: Task) -> str:
    service = view.services.get(task.service_id)
    if service is None or service.is_removed:
        return f"service {task.service_name} was removed"
    if any(find_network(view, network.network_id) is None for network in task.networks):
        return "one of its networks was removed"
    if task.status.State < TaskState.ASSIGNED:
        return ""
    node = view.nodes.get(task.node_id)
    if node is None:
        return "its node has left the swarm"
    if not is_up(node):
        return f"node {node.display_name} is down"
    may_finish = is_moving_tasks(node) and node.drain is not None and node.drain.waits_for_jobs
    return "" if may_keep_tasks(node) or may_finish else f"node {node.display_name} was drained"
