"""Find the objects of overlay networks that a change in the store makes *dirty*.

A network has members (containers and nodes with their addresses), services (VIPs and names) and
targets (the weighted backends of a service). network_members.py builds them, overlay_networks.py
keeps them current, and overlay_assignments.py computes each node's updates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from manager.allocator.core.vips import list_service_networks
from manager.dispatcher.core.member_names import get_container_id, has_hostname, has_slot_names
from manager.dispatcher.core.network_members import is_starting
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.query import View
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up, may_get_traffic
from manager.state.queries.targets import is_live_task, is_target
from skep.api.labels.table.networks import DNS_EARLY
from skep.api.types.networking.gateway import gateway_id


@dataclass(slots=True)
class DirtySet:
    """The ids of the members and services of a network that may have changed.

    `targets` maps service ids to the tasks that may have been added or removed as targets.
    `members` are tasks, and `node_members` are nodes and their gateways.
    """

    members: set[str] = field(default_factory=set)
    services: set[str] = field(default_factory=set)
    targets: dict[str, set[str]] = field(default_factory=dict)
    node_members: set[str] = field(default_factory=set)

    def add(self, other: DirtySet) -> None:
        """Merge another set into this one."""
        self.members |= other.members
        self.node_members |= other.node_members
        self.services |= other.services
        for service_id, members in other.targets.items():
            self.targets.setdefault(service_id, set()).update(members)

    def count_items(self) -> int:
        """Return the number of ids."""
        groups = self.members, self.node_members, self.services, *self.targets.values()
        return sum(map(len, groups))


def find_dirty_for_task(
    old: Task | None, task: Task, *, is_deleted: bool = False
) -> dict[str, DirtySet]:
    """Return the objects that a task change makes dirty, by network id.

    The result is empty if no node is affected.

    For a deleted task, pass its last version.
    """
    network_ids = {
        network.network_id
        for network in task.networks
        if network.network_id not in NODE_LOCAL_NETWORKS
    }
    if not network_ids:  # a task never loses its networks
        return {}
    before = _get_overlay_fields(task if is_deleted else old)
    after = _get_overlay_fields(None if is_deleted else task)
    if before == after:
        return {}
    return {
        network_id: DirtySet(
            {task.id}, targets={task.service_id: {task.id}} if task.service_id else {}
        )
        for network_id in network_ids
    }


def find_dirty_for_node(view: View, old: Node | None, node: Node | None) -> dict[str, DirtySet]:
    """Return the objects that a node change makes dirty, by network id.

    If a node's address changes, its members change too. When a node goes down, becomes unreachable
    or recovers, its tasks may be removed or added as targets.
    """
    has_new_address = old is None or node is None or old.data_path_address != node.data_path_address
    before, after = _list_node_members(old), _list_node_members(node)
    dirty: dict[str, DirtySet] = {}
    # A node that goes down or recovers also leaves or joins the ring of probe partners.
    are_all_dirty = has_new_address or is_up(old) is not is_up(node)
    for network_id, member_id, _ in before | after if are_all_dirty else before ^ after:
        dirty.setdefault(network_id, DirtySet()).node_members.add(member_id)
    has_same_targets = is_up(old) is is_up(node) and may_get_traffic(old) is may_get_traffic(node)
    if (changed := node or old) is None or (not has_new_address and has_same_targets):
        return dirty
    for task in view.tasks.by(node=changed.id):
        for network in task.networks:
            dirty_set = dirty.setdefault(network.network_id, DirtySet())
            if has_new_address:
                dirty_set.members.add(task.id)
            if task.service_id:
                dirty_set.targets.setdefault(task.service_id, set()).add(task.id)
    return dirty


def add_global_tasks_of_down_nodes(
    view: View, node_ids: Iterable[str], dirty: Mapping[str, DirtySet]
) -> None:
    """Mark the global tasks of down nodes as dirty, if their service has dirty targets.

    Whether such a task gets traffic depends on the service's other targets (`gets_traffic`).
    """
    for node_id in node_ids:
        for task in view.tasks.by(node=node_id):
            for network in () if task.slot else task.networks:
                dirty_set = dirty.get(network.network_id)
                if dirty_set is not None and task.service_id in dirty_set.targets:
                    dirty_set.targets[task.service_id].add(task.id)


def _list_node_members(node: Node | None) -> set[tuple[str, str, tuple[str, ...]]]:
    """Return the network id, member id and addresses of each attachment of a node."""
    if node is None:
        return set()
    owners = (node.id, node.networks), (gateway_id(node.id), node.gateway_networks)
    return {
        (attachment.network_id, member_id, tuple(attachment.addresses))
        for member_id, attachments in owners
        for attachment in attachments
    }


def find_dirty_for_service(service: Service, ingress_id: str) -> dict[str, DirtySet]:
    """Return the objects that a service change makes dirty, by network id."""
    network_ids = {vip.NetworkID for vip in service.endpoint.VirtualIPs}
    network_ids.update(list_service_networks(service.spec, ingress_id))
    return {network_id: DirtySet(services={service.id}) for network_id in network_ids}


def find_all_dirty(view: View, ingress_id: str) -> Iterator[dict[str, DirtySet]]:
    """Yield the dirty sets of every object in the store, as if it had just been created."""
    yield {network.id: DirtySet() for network in view.networks.scan()}
    for service in view.services.scan():
        yield find_dirty_for_service(service, ingress_id)
    for node in view.nodes.scan():
        for network_id, member_id, _ in _list_node_members(node):
            yield {network_id: DirtySet(node_members={member_id})}
    for task in view.tasks.scan():
        yield find_dirty_for_task(None, task) if task.networks else {}


def _get_overlay_fields(task: Task | None) -> tuple[object, ...]:
    """Return the task fields that affect overlay networks, for detecting a change."""
    if task is None or not is_live_task(task):
        return ()
    attachments = [(network.addresses, network.aliases) for network in task.networks]
    names = get_container_id(task), has_hostname(task), has_slot_names(task)
    is_early = is_starting(task) and DNS_EARLY.read(task.service_labels)
    reports = task.status.Readiness, task.status.Replication
    return task.node_id, is_target(task), is_early, attachments, names, reports
