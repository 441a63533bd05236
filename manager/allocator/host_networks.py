"""Record each node's host networks on the leader."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from ipaddress import ip_network

import structlog
from msgspec.structs import replace

from manager.allocator.core.host_networks import guess_address_block, list_node_addresses
from manager.state.core.additions import FIELDS
from manager.state.core.apply import StoreEvent
from manager.state.core.command import Action
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from skep.api.addresses import overlaps
from skep.api.errors import Unavailable
from skep.api.subnet_choice import summarize_subnets
from skep.api.types.cluster_networks import MAX_HOST_NETWORKS, HostNetworks
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_MIN_SCHEMA_VERSION = FIELDS[Node]["host_networks"]
_POLL_INTERVAL_S = 1.0
_NODES_PER_WRITE = 100


class HostNetworkRecords:
    """Stores each node's networks, and aggregates the nodes' addresses for session messages."""

    def __init__(self, store: ReplicatedStore, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._buffered: dict[str, HostNetworks | None] = {}
        self._node_blocks: tuple[str, ...] | None = None

    @property
    def node_blocks(self) -> tuple[str, ...]:
        """A short list of private CIDR blocks that covers the nodes' private addresses."""
        if self._node_blocks is None:
            blocks = _list_private_blocks(self._store.view().nodes.scan())
            self._node_blocks = summarize_subnets(blocks, MAX_HOST_NETWORKS)
        return self._node_blocks

    def invalidate_node_blocks(self) -> None:
        """Invalidate the cached `node_blocks`, after store events were missed."""
        self._node_blocks = None

    def update_node_blocks(self, events: Iterable[StoreEvent]) -> bool:
        """Update `node_blocks` from store events; return whether it changed."""
        for event in events:
            if isinstance(node := event.object, Node):
                old = event.old if isinstance(event.old, Node) else None
                is_removed = event.action is Action.REMOVE
                if self._may_change_blocks(
                    node if is_removed else old, None if is_removed else node
                ):
                    before, self._node_blocks = self._node_blocks, None
                    return self.node_blocks != before
        return False

    def _may_change_blocks(self, old: Node | None, new: Node | None) -> bool:
        before, after = (() if node is None else list_node_addresses(node) for node in (old, new))
        if before == after:
            return False
        blocks = _list_private_blocks([] if new is None else [new])
        return bool(before) or not all(overlaps(block, self._node_blocks or ()) for block in blocks)

    def record(self, tx: Transaction, node_id: str, networks: HostNetworks | None) -> None:
        """Store a node's networks, or buffer them until the cluster's schema supports the field."""
        if tx.schema < _MIN_SCHEMA_VERSION:
            self._buffered[node_id] = networks
            return
        self._buffered.pop(node_id, None)
        _store_networks(tx, node_id, networks)

    async def store_after_upgrade(self) -> None:
        """Store the networks of nodes that registered before the last manager was upgraded."""
        while self._store.view().schema < _MIN_SCHEMA_VERSION or self._buffered:
            await self._clock.sleep(_POLL_INTERVAL_S)
            while self._buffered and self._store.view().schema >= _MIN_SCHEMA_VERSION:
                node_ids = [*self._buffered][:_NODES_PER_WRITE]
                try:
                    await self._store.update(partial(self._store_buffered, node_ids))
                except Unavailable as error:
                    log.info("sessions.networks_not_stored", reason=error.message)
                    break
                for node_id in node_ids:
                    self._buffered.pop(node_id, None)

    def _store_buffered(self, node_ids: Iterable[str], tx: Transaction) -> None:
        for node_id in node_ids:
            if node_id in self._buffered:
                _store_networks(tx, node_id, self._buffered[node_id])


def _store_networks(tx: Transaction, node_id: str, networks: HostNetworks | None) -> None:
    node = tx.nodes.get(node_id)
    if node is not None and node.host_networks != networks:
        tx.nodes.update(replace(node, host_networks=networks))


def _list_private_blocks(nodes: Iterable[Node]) -> list[str]:
    blocks = {
        guess_address_block(address) for node in nodes for address in list_node_addresses(node)
    }
    return [block for block in blocks if block and not ip_network(block).is_global]
