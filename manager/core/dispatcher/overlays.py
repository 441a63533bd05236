"""Updates of overlay networks for nodes: members, services and targets, as differences."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TypeVar

from msgspec.structs import replace

from api.types.gateway import PORT_LABEL, gateway_id
from api.types.overlay import Member, NetworkUpdate, OverlayKey, OverlayService, TargetsChange
from manager.core.allocator.node_local import NODE_LOCAL
from manager.core.allocator.vips import networks_of
from manager.core.cluster_network import network_to_api
from manager.core.dispatcher.member_names import container_id_of, has_hostname
from manager.core.dispatcher.network_members import (
    endpoint_of,
    is_member,
    is_target,
    is_target_of,
    member_of,
)
from manager.core.network_keys import is_encrypted, keys_of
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
    """Possible changes on a network: ids of members and of services.

    `targets` are members, by service, that may have become targets or ceased to be.
    """

    members: set[str] = field(default_factory=set)
    services: set[str] = field(default_factory=set)
    targets: dict[str, set[str]] = field(default_factory=dict)

    def add(self, other: DirtySet) -> None:
        """Add further effects."""
        self.members |= other.members
        self.services |= other.services
        for service_id, members in other.targets.items():
            self.targets.setdefault(service_id, set()).update(members)


@dataclass(slots=True)
class _SentState:
    version: int
    is_encrypted: bool
    members: dict[str, Member] = field(default_factory=dict)
    services: dict[str, OverlayService] = field(default_factory=dict)  # without targets
    targets: dict[str, dict[str, int]] = field(default_factory=dict)


class OverlayAssignments:
    """The networks sent to one node; an old node gets whole services, not single targets."""

    def __init__(self, node_id: str, *, takes_targets: bool = True) -> None:
        self._node_id = node_id
        self._takes_targets = takes_targets
        self._told: dict[str, _SentState] = {}
        self._keys: tuple[OverlayKey, ...] | None = None

    def has(self, network_id: str) -> bool:
        """Return whether the node was sent a network."""
        return network_id in self._told

    def change(self, touched: Mapping[str, DirtySet], view: View) -> list[NetworkUpdate]:
        """Return the update for the node, given the objects that may have changed."""
        networks = {
            network_id: network
            for network_id in networks_of_node(view, self._node_id)
            if (network := view.networks.get(network_id)) is not None
        }
        gone = [each for each in self._told if each not in networks]
        for network_id in gone:
            del self._told[network_id]
        changes = [NetworkUpdate(network_id=each, is_gone=True) for each in gone]
        for network in networks.values():
            changes.append(self._of_network(network, touched.get(network.id, DirtySet()), view))
        return [each for each in changes if each]

    def keys(self, view: View) -> tuple[OverlayKey, ...] | None:
        """Return the keys for the node; None if it has them already.

        Only nodes with an encrypted network get keys. Call it after `change`.
        """
        needs = any(each.is_encrypted for each in self._told.values())
        found = keys_of(next(iter(view.clusters), None)) if needs else ()
        keys = tuple(OverlayKey(each.clock, each.key) for each in found)
        if keys == self._keys:
            return None
        self._keys = keys
        return keys

    def _of_network(self, network: Network, touched: DirtySet, view: View) -> NetworkUpdate:
        told = self._told.get(network.id)
        is_new = told is None or told.version != network.meta.version_index
        if told is None or is_new:
            told = _SentState(network.meta.version_index, is_encrypted(network))
            self._told[network.id] = told
            touched = mark_all_dirty(network, view)
        members = _changed(
            told.members, {each: member_of(view, network.id, each) for each in touched.members}
        )
        services, targets = self._services(told, network, touched, view)
        return NetworkUpdate(
            network_id=network.id,
            network=network_to_api(network) if is_new else None,
            members=members[0],
            removed_members=members[1],
            services=services[0],
            removed_services=services[1],
            targets=targets,
        )

    def _services(
        self, told: _SentState, network: Network, touched: DirtySet, view: View
    ) -> tuple[tuple[tuple[OverlayService, ...], tuple[str, ...]], tuple[TargetsChange, ...]]:
        """Return changed services, removed ones, and changed targets."""
        whole = set(touched.services)
        for service_id in {*touched.services, *touched.targets}:
            whole |= _sides(told, view, service_id)
        targets = []
        for service_id, ids in touched.targets.items():
            if service_id in whole or service_id not in told.services or not self._takes_targets:
                whole.add(service_id)
                continue
            change = _targets_of(told.targets[service_id], network, service_id, ids, view)
            if not told.targets[service_id] and not told.services[service_id].addresses:
                whole.add(
                    service_id
                )  # the node does not have a service without address and targets
            elif change.targets or change.removed:
                targets.append(change)
        now = {each: endpoint_of(view, network, each) for each in whole}
        return _changed_services(told, now), tuple(targets)


def _sides(told: _SentState, view: View, service_id: str) -> set[str]:
    """Return the ids of a service and of its rollout's sides: their weights change together.

    After a rollout this is so while the node still has the sides; otherwise the set is empty.
    """
    ids = side_ids(service_id)
    route = told.services[service_id].http if service_id in told.services else None
    has_sides = any(each in told.services for each in ids) or (route and route.split)
    if active_rollout(view, service_id) is None and not has_sides:
        return set()
    return {service_id, *ids}


def _targets_of(
    told: dict[str, int], network: Network, service_id: str, ids: Iterable[str], view: View
) -> TargetsChange:
    """Update these targets in the cache; return the changed ones."""
    fresh, gone = {}, []
    for task_id in ids:
        task = view.tasks.get(task_id)
        weight = int(task is not None and is_target_of(view, task, service_id, network.id))
        if weight and told.get(task_id) != weight:
            told[task_id] = fresh[task_id] = weight
        elif not weight and told.pop(task_id, None) is not None:
            gone.append(task_id)
    return TargetsChange(service_id=service_id, targets=fresh, removed=tuple(gone))


def dirty_by_task(old: Task | None, task: Task, *, is_gone: bool = False) -> dict[str, DirtySet]:
    """Return possible effects of a task's change, by network; {} if no node needs to know.

    For a deleted task, pass its last version.
    """
    attachments = (*task.networks, *(old.networks if old else ()))
    networks = {each.network_id for each in attachments if each.network_id not in NODE_LOCAL}
    if not networks:
        return {}
    before, after = _of_interest(task if is_gone else old), _of_interest(None if is_gone else task)
    if before == after:
        return {}
    return {
        each: DirtySet({task.id}, targets={task.service_id: {task.id}} if task.service_id else {})
        for each in networks
    }


def dirty_by_node(view: View, node: Node, *, has_moved: bool) -> dict[str, DirtySet]:
    """Return possible effects of a node's change, by network.

    has_moved: its address or its own networks have changed; otherwise it came up or went down,
    which adds or removes its tasks as targets.
    """
    touched = {each.network_id: DirtySet({node.id}) for each in node.networks} if has_moved else {}
    for each in node.gateway_networks if has_moved else ():
        touched.setdefault(each.network_id, DirtySet()).members.add(gateway_id(node.id))
    for task in view.tasks.by(node=node.id):
        for each in task.networks:
            found = touched.setdefault(each.network_id, DirtySet())
            if has_moved:
                found.members.add(task.id)
            if task.service_id:
                found.targets.setdefault(task.service_id, set()).add(task.id)
    return touched


def dirty_by_gateway(old: Node | None, node: Node | None) -> dict[str, DirtySet]:
    """Return the networks that a node's gateway has joined or left; None stands for no node."""
    before, after = (
        {(each.network_id, *each.addresses, at.id) for each in at.gateway_networks} if at else set()
        for at in (old, node)
    )
    return {key[0]: DirtySet({gateway_id(key[-1])}) for key in before ^ after}


def dirty_by_service(service: Service, ingress_id: str) -> dict[str, DirtySet]:
    """Return possible effects of a service's change, by network."""
    networks = {each.NetworkID for each in service.endpoint.VirtualIPs}
    networks.update(networks_of(service.spec, ingress_id))
    return {each: DirtySet(services={service.id}) for each in networks}


def networks_of_node(view: View, node_id: str) -> list[str]:
    """Return the networks of a node, those of its own attachments first."""
    node = view.nodes.get(node_id)
    attachments = [*node.networks, *node.gateway_networks] if node is not None else []
    own = [each.network_id for each in attachments]
    of_tasks = (
        each.network_id
        for task in view.tasks.by(node=node_id)
        if is_member(task)
        for each in task.networks
        if each.network_id not in NODE_LOCAL
    )
    return list(dict.fromkeys([*own, *of_tasks]))


def mark_all_dirty(network: Network, view: View) -> DirtySet:
    """Return all members and services of a network."""
    tasks = [each for each in view.tasks.by(network=network.id) if is_member(each)]
    members = {each.id for each in tasks}
    if network.spec.Ingress:
        members |= {each.id for each in view.nodes}
    members |= {gateway_id(each.id) for each in view.nodes if each.gateway_networks}
    services = {each.service_id for each in tasks if each.service_id}
    services |= {
        service.id
        for service in view.services
        if any(each.NetworkID == network.id for each in service.endpoint.VirtualIPs)
        or (PORT_LABEL in service.spec.Labels and network.id in networks_of(service.spec, ""))
    }
    return DirtySet(members, services)


def _of_interest(task: Task | None) -> tuple[object, ...]:
    if task is None or not is_member(task):
        return ()
    places = [(each.addresses, each.aliases) for each in task.networks]
    return task.node_id, is_target(task), places, container_id_of(task), has_hostname(task)


def _changed_services(
    told: _SentState, now: Mapping[str, OverlayService | None]
) -> tuple[tuple[OverlayService, ...], tuple[str, ...]]:
    """Update services in the cache; return changed and removed ones."""
    fresh, gone = [], []
    for service_id, service in now.items():
        if service is None:
            told.targets.pop(service_id, None)
            if told.services.pop(service_id, None) is not None:
                gone.append(service_id)
            continue
        bare, targets = replace(service, targets={}), dict(service.targets)
        if told.services.get(service_id) != bare or told.targets[service_id] != targets:
            told.services[service_id], told.targets[service_id] = bare, targets
            fresh.append(service)
    return tuple(fresh), tuple(gone)


def _changed(
    told: dict[str, T], now: Mapping[str, T | None]
) -> tuple[tuple[T, ...], tuple[str, ...]]:
    """Update the cache; return changed values and removed ids."""
    fresh, gone = [], []
    for object_id, value in now.items():
        if value is None:
            if told.pop(object_id, None) is not None:
                gone.append(object_id)
        elif told.get(object_id) != value:
            told[object_id] = value
            fresh.append(value)
    return tuple(fresh), tuple(gone)
