"""Compute the incremental overlay network updates that the dispatcher sends to each node.

An update carries members (containers with their addresses), services (VIPs and names) and targets
(the weighted backends of a service); network_members.py builds them. Store events mark objects as
dirty, and `OverlayAssignments` diffs the dirty objects against the state that it last sent.

A rollout's canary weight is sent to nodes here, as target weights. During a rollout, any change
resends the whole service with its canary and stable sides, because all weights change together.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Generic, TypeVar

from msgspec.structs import replace

from api.types.gateway import PORT_LABEL, gateway_id
from api.types.overlay import Member, NetworkUpdate, OverlayKey, OverlayService, TargetsChange
from manager.core.allocator.node_local import NODE_LOCAL_NETWORKS
from manager.core.allocator.vips import list_service_networks
from manager.core.cluster_network import network_to_api
from manager.core.dispatcher.member_names import get_container_id, has_hostname, has_slot_names
from manager.core.dispatcher.network_members import (
    build_network_member,
    build_overlay_service,
    is_member,
    is_target,
    is_target_of,
)
from manager.core.network_keys import get_keyring, is_encrypted
from manager.core.objects.network import Network
from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.rollout.changes import active_rollout
from manager.core.rollout.traffic import side_ids
from manager.core.store.query import View

T = TypeVar("T")


@dataclass(slots=True)
class DirtySet:
    """The ids of the members and services of a network that may have changed.

    `targets` maps service ids to the tasks that may have been added or removed as targets.
    """

    members: set[str] = field(default_factory=set)
    services: set[str] = field(default_factory=set)
    targets: dict[str, set[str]] = field(default_factory=dict)

    def add(self, other: DirtySet) -> None:
        """Merge another set into this one."""
        self.members |= other.members
        self.services |= other.services
        for service_id, members in other.targets.items():
            self.targets.setdefault(service_id, set()).update(members)


@dataclass(slots=True)
class _SentState:
    """The state of one network as it was last sent to a node."""

    version: int
    is_encrypted: bool
    members: dict[str, Member] = field(default_factory=dict)
    services: dict[str, OverlayService] = field(default_factory=dict)  # without targets
    targets: dict[str, dict[str, int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class _Diff(Generic[T]):
    """Added or changed values, and the ids of removed values."""

    changed: tuple[T, ...]
    removed: tuple[str, ...]


class OverlayAssignments:
    """Tracks the overlay state sent to one node.

    supports_target_deltas: False for older agents, which receive the whole service on each change.
    """

    def __init__(self, node_id: str, *, supports_target_deltas: bool = True) -> None:
        self._node_id = node_id
        self._supports_target_deltas = supports_target_deltas
        self._sent: dict[str, _SentState] = {}
        self._keys: tuple[OverlayKey, ...] | None = None

    def has(self, network_id: str) -> bool:
        """Return whether the node was sent a network."""
        return network_id in self._sent

    def compute_updates(self, dirty: Mapping[str, DirtySet], view: View) -> list[NetworkUpdate]:
        """Return the update for the node, given the objects that may have changed."""
        networks = {
            network_id: network
            for network_id in list_node_networks(view, self._node_id)
            if (network := view.networks.get(network_id)) is not None
        }
        removed = [network_id for network_id in self._sent if network_id not in networks]
        for network_id in removed:
            del self._sent[network_id]
        updates = [NetworkUpdate(network_id=network_id, is_gone=True) for network_id in removed]
        for network in networks.values():
            updates.append(self._diff_network(network, dirty.get(network.id, DirtySet()), view))
        return [update for update in updates if update]

    def take_changed_keys(self, view: View) -> tuple[OverlayKey, ...] | None:
        """Return the IPsec keys for the node; None if they were already sent.

        Only nodes with an encrypted network get keys. Call it after `compute_updates`.
        """
        is_needed = any(state.is_encrypted for state in self._sent.values())
        keyring = get_keyring(next(iter(view.clusters), None)) if is_needed else ()
        keys = tuple(OverlayKey(key.clock, key.key) for key in keyring)
        if keys == self._keys:
            return None
        self._keys = keys
        return keys

    def _diff_network(self, network: Network, dirty: DirtySet, view: View) -> NetworkUpdate:
        sent = self._sent.get(network.id)
        is_new = sent is None or sent.version != network.meta.version_index
        if sent is None or is_new:
            sent = _SentState(network.meta.version_index, is_encrypted(network))
            self._sent[network.id] = sent
            dirty = build_full_dirty_set(network, view)
        members = _diff(
            sent.members,
            {
                member_id: build_network_member(view, network.id, member_id)
                for member_id in dirty.members
            },
        )
        services, targets = self._diff_services_and_targets(sent, network, dirty, view)
        return NetworkUpdate(
            network_id=network.id,
            network=network_to_api(network) if is_new else None,
            members=members.changed,
            removed_members=members.removed,
            services=services.changed,
            removed_services=services.removed,
            targets=targets,
        )

    def _diff_services_and_targets(
        self, sent: _SentState, network: Network, dirty: DirtySet, view: View
    ) -> tuple[_Diff[OverlayService], tuple[TargetsChange, ...]]:
        """Return the diff of whole services, and the target deltas of the other services."""
        resend_ids = set(dirty.services)
        for service_id in {*dirty.services, *dirty.targets}:
            resend_ids |= _list_rollout_ids_to_resend(sent, view, service_id)
        target_changes = []
        for service_id, task_ids in dirty.targets.items():
            if (
                service_id in resend_ids
                or service_id not in sent.services
                or not self._supports_target_deltas
            ):
                resend_ids.add(service_id)
                continue
            change = _diff_targets(sent.targets[service_id], network, service_id, task_ids, view)
            if not sent.targets[service_id] and not sent.services[service_id].addresses:
                # A service without addresses and targets is removed from the node.
                resend_ids.add(service_id)
            elif change.targets or change.removed:
                target_changes.append(change)
        current = {
            endpoint_id: build_overlay_service(view, network, endpoint_id)
            for endpoint_id in resend_ids
        }
        return _diff_services(sent, current), tuple(target_changes)


def _list_rollout_ids_to_resend(sent: _SentState, view: View, service_id: str) -> set[str]:
    """Return the ids of a service and of its canary and stable sides, to resend their weights.

    The set is empty unless a rollout is active, or the node still has the state of an earlier one.
    """
    ids = side_ids(service_id)
    route = sent.services[service_id].http if service_id in sent.services else None
    has_sides = any(side_id in sent.services for side_id in ids) or (route and route.split)
    if active_rollout(view, service_id) is None and not has_sides:
        return set()
    return {service_id, *ids}


def _diff_targets(
    sent: dict[str, int], network: Network, service_id: str, ids: Iterable[str], view: View
) -> TargetsChange:
    """Update these targets in the sent state, and return the delta. Not used in rollouts."""
    changed, removed = {}, []
    for task_id in ids:
        task = view.tasks.get(task_id)
        weight = int(task is not None and is_target_of(view, task, service_id, network.id))
        if weight and sent.get(task_id) != weight:
            sent[task_id] = changed[task_id] = weight
        elif not weight and sent.pop(task_id, None) is not None:
            removed.append(task_id)
    return TargetsChange(service_id=service_id, targets=changed, removed=tuple(removed))


def find_dirty_for_task(
    old: Task | None, task: Task, *, is_deleted: bool = False
) -> dict[str, DirtySet]:
    """Return the objects that a task change makes dirty, by network id.

    The result is empty if no node is affected.

    For a deleted task, pass its last version.
    """
    attachments = (*task.networks, *(old.networks if old else ()))
    network_ids = {
        network.network_id
        for network in attachments
        if network.network_id not in NODE_LOCAL_NETWORKS
    }
    if not network_ids:
        return {}
    before, after = (
        _overlay_fields(task if is_deleted else old),
        _overlay_fields(None if is_deleted else task),
    )
    if before == after:
        return {}
    return {
        network_id: DirtySet(
            {task.id}, targets={task.service_id: {task.id}} if task.service_id else {}
        )
        for network_id in network_ids
    }


def find_dirty_for_node(view: View, node: Node, *, has_moved: bool) -> dict[str, DirtySet]:
    """Return the objects that a node change makes dirty, by network id.

    has_moved: the node's address or attachments have changed. Otherwise it came up or went down,
    which adds or removes its tasks as targets.
    """
    dirty = (
        {network.network_id: DirtySet({node.id}) for network in node.networks} if has_moved else {}
    )
    for network in node.gateway_networks if has_moved else ():
        dirty.setdefault(network.network_id, DirtySet()).members.add(gateway_id(node.id))
    for task in view.tasks.by(node=node.id):
        for network in task.networks:
            dirty_set = dirty.setdefault(network.network_id, DirtySet())
            if has_moved:
                dirty_set.members.add(task.id)
            if task.service_id:
                dirty_set.targets.setdefault(task.service_id, set()).add(task.id)
    return dirty


def find_dirty_for_gateway(old: Node | None, node: Node | None) -> dict[str, DirtySet]:
    """Return dirty sets for the networks that a node's HTTP gateway joined or left."""
    changed = _gateway_attachments(old) ^ _gateway_attachments(node)
    return {network_id: DirtySet({gateway_id(node_id)}) for network_id, node_id, _ in changed}


def _gateway_attachments(node: Node | None) -> set[tuple[str, str, tuple[str, ...]]]:
    """Return the network id, node id and addresses of each attachment of a node's gateway."""
    if node is None:
        return set()
    return {
        (network.network_id, node.id, tuple(network.addresses)) for network in node.gateway_networks
    }


def find_dirty_for_service(service: Service, ingress_id: str) -> dict[str, DirtySet]:
    """Return the objects that a service change makes dirty, by network id."""
    network_ids = {vip.NetworkID for vip in service.endpoint.VirtualIPs}
    network_ids.update(list_service_networks(service.spec, ingress_id))
    return {network_id: DirtySet(services={service.id}) for network_id in network_ids}


def list_node_networks(view: View, node_id: str) -> list[str]:
    """Return the ids of the networks that a node is attached to, then those of its tasks."""
    node = view.nodes.get(node_id)
    attachments = [*node.networks, *node.gateway_networks] if node is not None else []
    node_networks = [network.network_id for network in attachments]
    task_networks = (
        network.network_id
        for task in view.tasks.by(node=node_id)
        if is_member(task)
        for network in task.networks
        if network.network_id not in NODE_LOCAL_NETWORKS
    )
    return list(dict.fromkeys([*node_networks, *task_networks]))


def build_full_dirty_set(network: Network, view: View) -> DirtySet:
    """Return a dirty set with all members and services of a network."""
    tasks = [task for task in view.tasks.by(network=network.id) if is_member(task)]
    members = {task.id for task in tasks}
    if network.spec.Ingress:
        members |= {node.id for node in view.nodes}
    members |= {gateway_id(node.id) for node in view.nodes if node.gateway_networks}
    services = {task.service_id for task in tasks if task.service_id}
    services |= {
        service.id
        for service in view.services
        if any(vip.NetworkID == network.id for vip in service.endpoint.VirtualIPs)
        or (
            PORT_LABEL in service.spec.Labels
            and network.id in list_service_networks(service.spec, "")
        )
    }
    return DirtySet(members, services)


def _overlay_fields(task: Task | None) -> tuple[object, ...]:
    """Return the task fields that affect overlay networks, for detecting a change."""
    if task is None or not is_member(task):
        return ()
    attachments = [(network.addresses, network.aliases) for network in task.networks]
    names = get_container_id(task), has_hostname(task), has_slot_names(task)
    return task.node_id, is_target(task), attachments, names


def _diff_services(
    sent: _SentState, current: Mapping[str, OverlayService | None]
) -> _Diff[OverlayService]:
    """Update the services in the sent state, and return the diff."""
    changed, removed = [], []
    for service_id, service in current.items():
        if service is None:
            sent.targets.pop(service_id, None)
            if sent.services.pop(service_id, None) is not None:
                removed.append(service_id)
            continue
        without_targets, targets = replace(service, targets={}), dict(service.targets)
        if sent.services.get(service_id) != without_targets or sent.targets[service_id] != targets:
            sent.services[service_id], sent.targets[service_id] = without_targets, targets
            changed.append(service)
    return _Diff(tuple(changed), tuple(removed))


def _diff(sent: dict[str, T], current: Mapping[str, T | None]) -> _Diff[T]:
    """Update the sent state; return changed values and removed ids."""
    changed, removed = [], []
    for object_id, value in current.items():
        if value is None:
            if sent.pop(object_id, None) is not None:
                removed.append(object_id)
        elif sent.get(object_id) != value:
            sent[object_id] = value
            changed.append(value)
    return _Diff(tuple(changed), tuple(removed))
