"""Keep a task that cannot leave a draining node running until its clients have moved.

Such a task, typically a database, stays down once it stops, and a client's replacement may need it
to start. A *client* is any task of a draining node that shares a network with it, unless that task
cannot leave either. Jobs and one-off tasks are always clients, since a drain lets them finish.
"""

from __future__ import annotations

from manager.orchestrator.core.anchors import is_pinned, list_private_networks
from manager.orchestrator.drain.core.lifecycle import is_moving_tasks
from manager.state.core.query import View
from manager.state.core.tables import slot_key
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.node_status import is_up
from manager.state.queries.task_state import is_refused_by_scheduler
from skep.api.behavior_changes.v0_5 import CLIENTS_LEAVE_FIRST
from skep.api.types.tasks import TaskState


def waits_for_clients(view: View, task: Task) -> bool:
    """Return whether a running task of a draining node has to outlast its clients' moves."""
    if task.desired_state is not TaskState.RUNNING or is_change_disabled(view, CLIENTS_LEAVE_FIRST):
        return False
    network_ids = list_private_networks(view, task)
    if not network_ids or not is_pinned(view, task):
        return False
    return any(
        _is_moving_client(view, other, network_ids)
        for node in filter(is_moving_tasks, view.nodes.scan())
        for other in view.tasks.by(node=node.id)
        if other.service_id != task.service_id or other.one_off
    )


def _is_moving_client(view: View, task: Task, network_ids: set[str]) -> bool:
    if network_ids.isdisjoint(network.Target for network in task.spec.Networks):
        return False
    has_ended = task.status.State > TaskState.RUNNING
    if task.job_iteration is not None or task.one_off:
        return not has_ended
    is_moving = bool(task.slot) and (not has_ended or _has_starting_replacement(view, task))
    return is_moving and not is_pinned(view, task)


def _has_starting_replacement(view: View, task: Task) -> bool:
    """Return whether a stopped task's first replacement is about to run. Retries do not count."""
    return any(
        other.drained_node_id == task.node_id
        and other.status.State < TaskState.RUNNING
        and other.desired_state <= TaskState.RUNNING
        and not is_refused_by_scheduler(other)
        and (not other.node_id or is_up(view.nodes.get(other.node_id)))
        for other in view.tasks.by(slot=slot_key(task.service_id, task.slot))
    )
