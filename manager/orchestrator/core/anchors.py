"""Find the tasks that must stay on a down node, because a task pinned to it depends on them.

While its daemon is down, a node learns no new overlay addresses, so its containers cannot respond
to a replacement task on another node. An *anchor* is a task that cannot leave such a node, because
its data is there or no other node is eligible. Tasks that share a network with an anchor, directly
or transitively, are not replaced while the node still serves traffic.
Updates of the other services on that network wait for the same reason.
"""

from __future__ import annotations

from collections.abc import Iterable

from manager.inventory.core.mounts import list_task_mounts
from manager.orchestrator.claims.core.consumers import has_claims, is_volume_protected
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.core.dirty import needs_update
from manager.orchestrator.core.immediate import is_rolling_back_immediately
from manager.scheduler.core.pipeline import fits_any
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import list_cluster_mounts
from manager.state.queries.node_status import (
    is_down_but_serving,
    is_temporarily_down,
    may_get_traffic,
)
from manager.state.queries.targets import is_target
from skep.api.behavior_changes.v0_4 import ABSENT_DAEMON_UPDATES
from skep.api.behavior_changes.v0_5_data import VOLUMES_OF_ABSENT_DAEMONS
from skep.api.labels.backups import has_backup_settings
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.nodes import NodeAvailability


def find_anchors(view: View, tasks: Iterable[Task]) -> dict[str, Task]:
    """Return the anchor of each task that must stay on the nodes of `tasks`, keyed by task id."""
    anchors: dict[str, Task] = {}
    for node in filter(None, map(view.nodes.get, {task.node_id for task in tasks})):
        if is_down_but_serving(node) and is_temporarily_down(node):
            anchors |= _find_anchors_on_node(view, node.id)
    return anchors


def describe_awaited_node(view: View | Transaction, service: Service) -> str:
    """Describe the node that a service's update waits for; "" if there is none."""
    if (
        service.job is not None
        or is_rolling_back_immediately(service)
        or not service.spec.TaskTemplate.Networks
    ):
        return ""
    nodes = [
        node
        for node in view.nodes.by(session="lost")
        if may_get_traffic(node) and node.spec.Availability != NodeAvailability.DRAIN
    ]
    if not nodes or is_change_disabled(view, ABSENT_DAEMON_UPDATES):
        return ""
    # Both checks scan tasks, and this runs at every reconciliation, so do the cheaper one first.
    is_service_scan_cheaper = view.tasks.count(service=service.id) <= sum(
        view.tasks.count(node=n.id) for n in nodes
    )
    if is_service_scan_cheaper and not _has_outdated_tasks(view, service):
        return ""
    reason = _describe_anchored_peer(view, service, nodes)
    is_waiting = reason and (is_service_scan_cheaper or _has_outdated_tasks(view, service))
    return reason if is_waiting else ""


def _describe_anchored_peer(view: View | Transaction, service: Service, nodes: list[Node]) -> str:
    network_ids = {network.Target for network in service.spec.TaskTemplate.Networks}
    for node in nodes:
        for task in _list_serving_tasks(view, node.id):
            is_peer = network_ids & list_private_networks(view, task)
            if is_peer and task.service_id != service.id and is_pinned(view, task):
                return (
                    f"{node.display_name} to reconnect, since {task.service_name}.{task.slot} "
                    "there cannot answer new tasks until then"
                )
    return ""


def _has_outdated_tasks(view: View | Transaction, service: Service) -> bool:
    """Return whether a service has serving tasks that an update would replace."""
    tasks = ((task, view.nodes.get(task.node_id)) for task in view.tasks.by(service=service.id))
    return any(
        is_target(task) and may_get_traffic(node) and needs_update(service, task, node)
        for task, node in tasks
    )


def _list_serving_tasks(view: View | Transaction, node_id: str) -> list[Task]:
    tasks = sorted(view.tasks.by(node=node_id), key=lambda task: task.id)
    return [task for task in tasks if task.slot and is_target(task)]


def _find_anchors_on_node(view: View, node_id: str) -> dict[str, Task]:
    tasks = _list_serving_tasks(view, node_id)
    networks = {task.id: list_private_networks(view, task) for task in tasks}
    pending = [(task, task) for task in tasks if networks[task.id] and is_pinned(view, task)]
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


def list_private_networks(view: View | Transaction, task: Task) -> set[str]:
    """Return the ids of the non-ingress overlay networks on which a task is reachable."""
    networks = (
        view.networks.get(attachment.network_id)
        for attachment in task.networks
        if attachment.addresses
    )
    return {network.id for network in networks if network and not network.spec.Ingress}


def is_pinned(view: View | Transaction, task: Task) -> bool:
    """Return whether a task is tied to its data, or fits no node that takes tasks."""
    service = view.services.get(task.service_id)
    if service is not None and (is_stateful(service.spec) or has_claims(view, service)):
        return True
    if list_cluster_mounts(task.spec) or (service and _writes_exposed_volume(view, service, task)):
        return True
    return not any(fits_any(task, {node.id: node}) for node in view.nodes.scan())


def may_wait_for_volumes(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's tasks wait for a volume without a home, which may be a cache."""
    is_disabled = is_change_disabled(view, VOLUMES_OF_ABSENT_DAEMONS)
    return not is_disabled or has_backup_settings(service.spec)


def _writes_exposed_volume(view: View | Transaction, service: Service, task: Task) -> bool:
    """Return whether a task's replacement waits for its node: data_loss/core/absent_nodes.py."""
    return may_wait_for_volumes(view, service) and any(
        mount.is_writable
        and mount.storage is VolumeStorage.LOCAL
        and not is_volume_protected(view, service, mount.name, task.slot)
        for mount in list_task_mounts(task)
    )
