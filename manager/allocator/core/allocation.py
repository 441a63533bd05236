"""The allocator's state: all allocated ports and addresses, with their owners.

The state is rebuilt from the stored services, tasks and nodes. A planned allocation is reserved
immediately; if it is never committed, it is released by the next rebuild.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.allocator.core.addresses import AddressAllocator
from manager.allocator.core.ports import PortAllocator, allocate_endpoint, has_allocated_ports
from manager.allocator.core.tasks import get_task_attachments
from manager.allocator.core.vips import (
    allocate_vips,
    has_vips,
    is_on_ingress,
    list_service_networks,
    vips_by_network,
)
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.node_status import is_outdated
from skep.api.cluster_errors import FailedPrecondition
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import Endpoint, NetworkAttachmentConfig
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

# A node may be marked as down up to this long after it last received an update.
_MAX_DETECTION_DELAY_NS: Final = MINUTE_NS


def holds_addresses(task: Task) -> bool:
    """Return whether a task may still be running: it has not ended, or it is orphaned."""
    return not TaskState.RUNNING < task.status.State < TaskState.ORPHANED


def has_same_allocations(old: Task | None, task: Task) -> bool:
    """Return whether a task has the same allocations as its previous version, `old`."""
    return (
        old is not None
        and old.networks == task.networks
        and holds_addresses(old) is holds_addresses(task)
    )


class IngressMissing(FailedPrecondition):
    """The routing mesh needs the ingress network, which was removed."""

    def __init__(self) -> None:
        super().__init__("ingress network is missing")


class Allocation:
    """The allocated ports and addresses. Record each network before the objects on it.

    An *outdated* node still serves traffic but no longer receives updates. A terminated task's
    addresses stay *quarantined* while such a node may still route connections to them, so that
    these connections cannot reach a task of another service.
    """

    def __init__(self) -> None:
        self.ports = PortAllocator()
        self.addresses = AddressAllocator()
        self.ingress_id = ""
        self._node_local_ids: set[str] = set()
        self._outdated_since_ns: dict[str, int] = {}  # by node
        self._outdated_times_ns: list[int] | None = None  # the same times, sorted lazily
        self._quarantined: dict[str, Task] = {}
        self._has_node_caught_up = False

    @property
    def has_outdated_nodes(self) -> bool:
        """Whether any node is serving traffic without receiving updates."""
        return bool(self._outdated_since_ns)

    def record_network(self, network: Network, *, is_deleted: bool = False) -> None:
        """Record a new or removed network."""
        if is_deleted:
            self.addresses.remove_network(network.id)
            self._node_local_ids.discard(network.id)
        else:
            self.addresses.add_network(network)
            if is_node_local(network.spec):
                self._node_local_ids.add(network.id)
        if network.spec.Ingress and (not is_deleted or self.ingress_id == network.id):
            self.ingress_id = "" if is_deleted else network.id

    def record_service(self, service: Service, *, is_deleted: bool = False) -> None:
        """Record a service's current allocations, or release them if it was removed."""
        if is_deleted or service.is_removed:
            self.ports.release(service.id)
            self.addresses.release(service.id)
        else:
            self.ports.reserve(service, service.endpoint)
            self.addresses.reserve(service.id, vips_by_network(service.endpoint.VirtualIPs))

    def record_task(self, task: Task, *, is_deleted: bool = False) -> None:
        """Record a task's addresses, or release or quarantine them if the task has terminated."""
        has_ended = is_deleted or not holds_addresses(task)
        if has_ended and not self._is_known_to_outdated_node(task):
            self._quarantined.pop(task.id, None)
            self.addresses.release(task.id)
        elif has_ended and self.addresses.has_owner(task.id):
            self._quarantined[task.id] = task
        elif not has_ended:
            self._reserve_task(task)

    def recover_quarantine(self, task: Task) -> None:
        """Quarantine a terminated task's addresses again while the state is being rebuilt.

        Call this before recording live objects, which may have been assigned the same addresses.
        """
        if not holds_addresses(task) and self._is_known_to_outdated_node(task):
            self._reserve_task(task)
            self._quarantined[task.id] = task

    def release_quarantined(self) -> bool:
        """Release the addresses that no outdated node still uses; return whether there were any."""
        if not self._has_node_caught_up:
            return False
        self._has_node_caught_up, count = False, len(self._quarantined)
        for task in [*self._quarantined.values()]:
            self.record_task(task, is_deleted=True)
        return len(self._quarantined) < count

    def has_quarantined(self, network_id: str) -> bool:
        """Return whether any of a network's addresses are quarantined."""
        tasks = self._quarantined.values()
        return any(
            attached.network_id == network_id for task in tasks for attached in task.networks
        )

    def record_outdated_node(self, node: Node, *, is_deleted: bool = False) -> None:
        """Record whether a node is outdated."""
        if is_outdated(node) and not is_deleted:
            self._outdated_since_ns.setdefault(node.id, node.meta.updated_ns)
            self._outdated_times_ns = None
        elif self._outdated_since_ns.pop(node.id, None) is not None:
            self._outdated_times_ns, self._has_node_caught_up = None, True

    def _is_known_to_outdated_node(self, task: Task) -> bool:
        """Return whether an outdated node may still route connections to a task.

        This is the case if the node became outdated during the task's lifetime.
        """
        attachment = task.spec.NetworkAttachmentSpec
        if not self._outdated_since_ns or (attachment is not None and attachment.Addresses):
            return False  # the user reassigns static addresses, so they are never quarantined
        if self._outdated_times_ns is None:
            self._outdated_times_ns = sorted(self._outdated_since_ns.values())
        index = bisect_left(self._outdated_times_ns, task.meta.created_ns)
        return index < len(self._outdated_times_ns) and (
            not task.ended_ns
            or self._outdated_times_ns[index] <= task.ended_ns + _MAX_DETECTION_DELAY_NS
        )

    def _reserve_task(self, task: Task) -> None:
        if task.networks:
            attachments = {
                network.network_id: network.addresses
                for network in task.networks
                if network.addresses
            }
            self.addresses.reserve(task.id, attachments)

    def record_node(self, node: Node, *, is_deleted: bool = False) -> None:
        """Record a node's addresses; a removed node releases them."""
        self.record_outdated_node(node, is_deleted=is_deleted)
        for owner, networks in (
            (node.id, node.networks),
            (gateway_id(node.id), node.gateway_networks),
        ):
            attachments = (
                {}
                if is_deleted
                else {network.network_id: network.addresses for network in networks}
            )
            self.addresses.reserve(owner, attachments)

    def is_service_allocated(self, service: Service) -> bool:
        """Return whether the service has all allocations that its spec needs."""
        if is_on_ingress(service.spec) and not self.ingress_id:
            return False
        return has_allocated_ports(service) and has_vips(
            service, self.ingress_id, self._node_local_ids
        )

    def plan_service(self, service: Service) -> Endpoint:
        """Allocate the ports and addresses in a service's spec; return its endpoint.

        Errors:  PortsExhausted, PortConflict, AddressesExhausted, NetworkGone, IngressMissing.
        """
        if is_on_ingress(service.spec) and not self.ingress_id:
            raise IngressMissing
        endpoint = allocate_endpoint(service, self.ports)
        vips = allocate_vips(service, self.ingress_id, self.addresses, self._node_local_ids)
        self.ports.reserve(service, endpoint)
        self.addresses.reserve(service.id, vips_by_network(vips))
        return replace(endpoint, VirtualIPs=vips)

    def plan_task(self, task: Task, service: Service) -> list[TaskNetwork]:
        """Allocate a task's addresses; return its attachments.

        Errors:  AddressesExhausted, NetworkGone.
        """
        ingress_ids = (
            [self.ingress_id]
            if self.ingress_id in list_service_networks(service.spec, self.ingress_id)
            else []
        )
        attachments = [
            TaskNetwork(
                network_id=network_id, addresses=self.addresses.allocate(task.id, network_id)
            )
            for network_id in ingress_ids
            if network_id and task.one_off is None
        ]
        configs = get_task_attachments(task, service)
        return [*attachments, *(self._allocate_attachment(task, config) for config in configs)]

    def plan_attachment(self, task: Task) -> list[TaskNetwork]:
        """Allocate addresses for a standalone container; return its network attachments.

        Errors:  AddressesExhausted, AddressTaken, NetworkGone.
        """
        spec = task.spec.NetworkAttachmentSpec
        addresses = spec.Addresses if spec is not None else ()
        return [self._allocate_attachment(task, config, addresses) for config in task.spec.Networks]

    def _allocate_attachment(
        self, task: Task, config: NetworkAttachmentConfig, addresses: Iterable[str] = ()
    ) -> TaskNetwork:
        is_local = config.Target in NODE_LOCAL_NETWORKS
        return TaskNetwork(
            network_id=config.Target,
            addresses=[]
            if is_local
            else self.addresses.allocate(task.id, config.Target, addresses),
            aliases=config.Aliases,
            driver_options=config.DriverOpts,
        )

    def plan_node(self, node: Node) -> list[TaskNetwork]:
        """Allocate a node's own addresses on the ingress network, if there is one.

        Errors:  AddressesExhausted.
        """
        if not self.ingress_id:
            self.addresses.release(node.id)
            return []
        addresses = self.addresses.allocate(node.id, self.ingress_id)
        return [TaskNetwork(network_id=self.ingress_id, addresses=addresses)]

    def is_node_allocated(self, node: Node) -> bool:
        """Return whether the node is attached to exactly the current ingress network."""
        network_ids = {network.network_id for network in node.networks}
        return network_ids == ({self.ingress_id} if self.ingress_id else set())
