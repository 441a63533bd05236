"""Give each node's gateway an address on the networks that it must join."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

import structlog
from msgspec.structs import replace

from api.errors import SkepError
from api.types.gateway import gateway_id
from manager.core.allocator.allocation import Allocation
from manager.core.dispatcher.network_members import is_member
from manager.core.objects.network import Network
from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.objects.task import Task, TaskNetwork
from manager.core.store.additions import FIELDS
from manager.core.store.apply import StoreEvent
from manager.core.store.command import Action
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from manager.gateway.core.networks import GatewayNetworks
from process.clock import Clock

log = structlog.get_logger(__name__)

_SCHEMA = FIELDS[Node]["gateway_networks"]
# After an update has removed a route from a network, its requests in progress may still finish.
_LINGER_S = 30.0


class GatewayAllocator:
    """The gateways' part of the allocator's loop, with which it shares the addresses."""

    def __init__(self, view: View, allocation: Allocation, clock: Clock) -> None:
        self._clock = clock
        self._linger_until_s: dict[str, float] = {}
        self._allocation = allocation
        self._networks = GatewayNetworks(view, allocation.ingress_id)
        self._due = {node.id for node in view.nodes}
        self._waiting: set[str] = set()

    def on_event(self, event: StoreEvent, view: View) -> None:
        """Schedule the nodes that a change affects. Pass the change to the allocation first."""
        is_deleted = event.action is Action.REMOVE
        match event.object:
            case Task() as task if task.networks:
                is_new = is_member(task) and (event.old is None or not is_member(event.old))
                if is_new and self._networks.is_client(task):
                    self._due.add(task.node_id)
            case Service() as service:
                before = self._networks.of_service(service.id)
                if self._networks.record_service(view, service, is_deleted=is_deleted):
                    self._due.update(node.id for node in view.nodes)
                if not is_deleted:
                    unneeded = before - self._networks.of_service(service.id)
                    self._linger_until_s |= dict.fromkeys(unneeded, self._clock.now_s() + _LINGER_S)
            case Network() as network:
                if network.spec.Ingress:
                    self._networks = GatewayNetworks(view, self._allocation.ingress_id)
                if network.spec.Ingress or is_deleted:
                    self._due.update(node.id for node in view.nodes)
            case Node() as node if event.old is None:
                self._due.add(node.id)

    @property
    def is_waiting(self) -> bool:
        """Whether a gateway lacks an address, or must give one up later; `changes` tries again."""
        return bool(self._waiting)

    def changes(self, view: View) -> list[Callable[[Transaction], None]]:
        """Allocate for the scheduled nodes, and return the changes to store."""
        due, self._due = self._due | self._waiting, set()
        now_s = self._clock.now_s()
        self._linger_until_s = {id_: s for id_, s in self._linger_until_s.items() if s > now_s}
        was_waiting, self._waiting = self._waiting, set()
        changes: list[Callable[[Transaction], None]] = []
        for node in filter(None, map(view.nodes.get, sorted(due))):
            attachments = list(
                self._allocate_attachments(view, node, is_quiet=node.id in was_waiting)
            )
            if attachments != node.gateway_networks:
                changes.append(partial(_save_attachments, node_id=node.id, attachments=attachments))
        return changes

    def _allocate_attachments(
        self, view: View, node: Node, *, is_quiet: bool
    ) -> Iterator[TaskNetwork]:
        members = (task for task in view.tasks.by(node=node.id) if is_member(task))
        needed = set(self._networks.of_node(node, members))
        attached = {attachment.network_id for attachment in node.gateway_networks}
        if lingering := (attached & self._linger_until_s.keys()) - needed:
            self._waiting.add(node.id)
        for network_id in sorted(needed | lingering):
            if network_id not in view.networks:
                continue
            if view.schema < _SCHEMA:  # an older release stored the label
                self._waiting.add(node.id)
                continue
            try:
                addresses = self._allocation.addresses.allocate(gateway_id(node.id), network_id)
            except SkepError as error:
                self._waiting.add(node.id)
                if not is_quiet:
                    log.warning("gateway.not_allocated", node_id=node.id, reason=error.message)
                continue
            yield TaskNetwork(network_id=network_id, addresses=addresses)


def _save_attachments(tx: Transaction, node_id: str, attachments: list[TaskNetwork]) -> None:
    node = tx.nodes.get(node_id)
    if node is not None:
        tx.nodes.update(replace(node, gateway_networks=attachments))
