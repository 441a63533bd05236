"""Find the tasks that must stay on a down node, because a task that cannot leave it needs them.

Without its daemon, a node learns no new addresses, so its containers cannot answer a replacement on
another node. An *anchor* is a task that has its data there, or fits no other node. The tasks that
share a network with it, directly or through one another, are not replaced while the node serves.
"""

from __future__ import annotations

from collections.abc import Iterable

from api.types.tasks import TaskState
from manager.claims.core.homes import has_claims
from manager.claims.core.labels import is_stateful
from manager.core.objects.task import Task
from manager.core.orchestrator.view import is_down_but_serving, is_temporarily_down
from manager.core.scheduler.pipeline import fits_any
from manager.core.scheduler.requirements import list_cluster_mounts
from manager.core.store.query import View
from manager.drain.core.lifecycle import is_healthy


def find_anchors(view: View, tasks: Iterable[Task]) -> dict[str, Task]:
    """Return the anchor that keeps each of these tasks on its node, by task id, if it has one."""
    anchors: dict[str, Task] = {}
    for node in filter(None, map(view.nodes.get, {task.node_id for task in tasks})):
        if is_down_but_serving(node) and is_temporarily_down(node):
            anchors |= _find_anchors_on_node(view, node.id)
    return anchors


def _find_anchors_on_node(view: View, node_id: str) -> dict[str, Task]:
    tasks = [
        task
        for task in sorted(view.tasks.by(node=node_id), key=lambda task: task.id)
        if task.slot and task.desired_state is TaskState.RUNNING and is_healthy(task)
    ]
    networks = {task.id: _list_private_networks(view, task) for task in tasks}
    pending = [(task, task) for task in tasks if networks[task.id] and _cannot_leave(view, task)]
    seen_ids = {task.id for task, _ in pending}
    anchors: dict[str, Task] = {}
    while pending:
        task, anchor = pending.pop()
        for other in tasks:
            if other.id not in seen_ids and networks[other.id] & networks[task.id]:
                seen_ids.add(other.id)
                anchors[other.id] = anchor
                pending.append((other, anchor))
    return anchors


def _list_private_networks(view: View, task: Task) -> set[str]:
    """Return the overlay networks on which other tasks can call a task."""
    networks = (view.networks.get(own.network_id) for own in task.networks if own.addresses)
    return {network.id for network in networks if network and not network.spec.Ingress}


def _cannot_leave(view: View, task: Task) -> bool:
    service = view.services.get(task.service_id)
    if service is not None and (is_stateful(service.spec) or has_claims(view, service)):
        return True
    if list_cluster_mounts(task.spec):
        return True
    return not any(fits_any(task, {node.id: node}) for node in view.nodes.scan())
