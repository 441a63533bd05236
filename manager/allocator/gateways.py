"""Allocate an IP address for each node's HTTP gateway on the overlay networks that it joins."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import structlog
from msgspec.structs import replace

from manager.allocator.core.allocation import Allocation
from manager.allocator.core.gateway_networks import GatewayNetworks
from manager.state.core.additions import FIELDS
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.targets import is_live_task
from skep.api.errors import SkepError
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.networking.gateway import gateway_id
from skep.process.clock import Clock
from skep.process.time_slice import TimeSlice

log = structlog.get_logger(__name__)

_MIN_SCHEMA_VERSION = FIELDS[Node]["gateway_networks"]
# How long a gateway stays on a network after its last route there is removed, so that in-flight
# requests can finish.
_LINGER_S = 30.0
_MIN_RETRY_INTERVAL_S = 1.0


class GatewayAllocator:
    """Allocates gateway addresses as part of the allocator loop, from the tasks' IPAM pools."""

    def __init__(self, allocation: Allocation, clock: Clock) -> None:
        self._clock = clock
        self._linger_until_s: dict[str, float] = {}
        self._allocation = allocation
        self._networks = GatewayNetworks(allocation.ingress_id)
        self._dirty_nodes: set[str] = set()
        self._retry_nodes: set[str] = set()
        self._next_retry_s = 0.0

    def resync(self, view: View) -> None:
        """Read the networks that need gateways from all services, and enqueue all nodes."""
        self._networks = GatewayNetworks(self._allocation.ingress_id)
        for service in view.services.by(label=HTTP_TARGET_PORT.name):
            self._networks.record_service(view, service)
        self._enqueue_all_nodes(view)

    def on_event(self, event: StoreEvent, view: View) -> None:
        """Enqueue the nodes that an event affects. Call this after `Allocation` has seen it."""
        is_deleted = event.action is Action.REMOVE
        match event.object:
            case Task() as task if task.networks:
                has_joined = is_live_task(task) and (
                    event.old is None or not is_live_task(event.old)
                )
                if has_joined and self._networks.is_client(task):
                    self._dirty_nodes.add(task.node_id)
            case Service() as service:
                previous_networks = self._networks.service_networks(service.id)
                if self._networks.record_service(view, service, is_deleted=is_deleted):
                    self._enqueue_all_nodes(view)
                if not is_deleted:
                    released = previous_networks - self._networks.service_networks(service.id)
                    self._linger_until_s |= dict.fromkeys(released, self._clock.now_s() + _LINGER_S)
            case Network() as network:
                if network.spec.Ingress:
                    self.resync(view)
                elif is_deleted:
                    self._enqueue_all_nodes(view)
            case Node() as node if event.old is None:
                self._dirty_nodes.add(node.id)

    @property
    def is_waiting(self) -> bool:
        """Whether `allocate_pending` must run again for a retry or a delayed release."""
        return bool(self._retry_nodes)

    async def allocate_pending(self, view: View) -> list[Callable[[Transaction], None]]:
        """Allocate addresses for the enqueued nodes, and return the store updates."""
        now_s = self._clock.now_s()
        node_ids, self._dirty_nodes = self._dirty_nodes, set()
        if now_s >= self._next_retry_s:
            self._next_retry_s = now_s + _MIN_RETRY_INTERVAL_S
            node_ids |= self._retry_nodes
        self._linger_until_s = {
            network_id: until_s
            for network_id, until_s in self._linger_until_s.items()
            if until_s > now_s
        }
        retry_node_ids = node_ids & self._retry_nodes
        self._retry_nodes -= retry_node_ids
        time_slice = TimeSlice(now_s=self._clock.now_s)
        changes: list[Callable[[Transaction], None]] = []
        for node in filter(None, map(view.nodes.get, sorted(node_ids))):
            attachments = list(
                self._allocate_attachments(view, node, is_retry=node.id in retry_node_ids)
            )
            if attachments != node.gateway_networks:
                changes.append(partial(_save_attachments, node_id=node.id, attachments=attachments))
            await time_slice.yield_if_over()
        return changes

    def _enqueue_all_nodes(self, view: View) -> None:
        self._dirty_nodes.update(node.id for node in view.nodes.scan())

    def _allocate_attachments(
        self, view: View, node: Node, *, is_retry: bool
    ) -> Iterator[TaskNetwork]:
        required_networks = set(self._networks.node_networks(node, _iter_live_tasks(view, node)))
        attached_networks = {attachment.network_id for attachment in node.gateway_networks}
        lingering_networks = (attached_networks & self._linger_until_s.keys()) - required_networks
        if lingering_networks:
            self._retry_nodes.add(node.id)
        for network_id in sorted(required_networks | lingering_networks):
            if network_id not in view.networks:
                continue
            if view.schema < _MIN_SCHEMA_VERSION:  # wait until all managers are upgraded
                self._retry_nodes.add(node.id)
                continue
            try:
                addresses = self._allocation.addresses.allocate(gateway_id(node.id), network_id)
            except SkepError as error:
                self._retry_nodes.add(node.id)
                if not is_retry:
                    log.warning("gateway.not_allocated", node_id=node.id, reason=error.message)
                continue
            yield TaskNetwork(network_id=network_id, addresses=addresses)


def _iter_live_tasks(view: View, node: Node) -> Iterator[Task]:
    """Yield a node's live tasks lazily, since in most clusters the caller never reads them."""
    yield from filter(is_live_task, view.tasks.by(node=node.id))


def _save_attachments(tx: Transaction, node_id: str, attachments: list[TaskNetwork]) -> None:
    node = tx.nodes.get(node_id)
    if node is not None:
        tx.nodes.update(replace(node, gateway_networks=attachments))
