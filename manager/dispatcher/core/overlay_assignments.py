"""Track how far one node has read the feeds of its overlay networks, and compute its updates.

Each network has two versioned change *feeds* (see overlay_networks.py): the task feed has its tasks
and services, and the node feed has the nodes' ingress sandboxes and HTTP gateways.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from manager.allocator.core.network_keys import get_keyring
from manager.dispatcher.core.overlay_networks import NetworkFeeds, OverlayNetworks
from manager.state.core.query import View
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.networking.overlay import Member, NetworkUpdate, OverlayKey


@dataclass(slots=True)
class _FeedPosition:
    """A node's read position in a network's feeds. A version is None until that feed is read.

    own_members: the node's own sandbox and gateway, sent separately until it reads the node feed.
    partners:    the peers that the node probes even if it has no tasks, as last sent to it.
    """

    feeds: NetworkFeeds
    tasks_version: int | None = None
    nodes_version: int | None = None
    own_members: tuple[Member, ...] = ()
    partners: tuple[Member, ...] = ()

    def can_continue(self, feeds: NetworkFeeds) -> bool:
        """Return whether incremental updates can bring the node up to date."""
        versions = (feeds.tasks, self.tasks_version), (feeds.nodes, self.nodes_version)
        return feeds is self.feeds and all(
            version is None or feed.has_history_since(version) for feed, version in versions
        )


class OverlayAssignments:
    """The overlay state sent to one node.

    supports_target_deltas: False for older agents, which receive the whole service on each change.
    supports_canary_deltas: False for agents up to 0.4.0, which ignore a delta's canaries.
    """

    def __init__(
        self,
        node_id: str,
        *,
        supports_target_deltas: bool = True,
        supports_canary_deltas: bool = False,
    ) -> None:
        self._node_id = node_id
        self._supports_target_deltas = supports_target_deltas
        self._supports_canary_deltas = supports_canary_deltas
        self._positions: dict[str, _FeedPosition] = {}
        self._keys: tuple[OverlayKey, ...] | None = None

    def compute_updates(self, networks: OverlayNetworks) -> list[NetworkUpdate]:
        """Return the updates that the node has not received, grouped by network."""
        subscriptions = {
            network_id: reads_node_members
            for network_id, reads_node_members in networks.get_subscriptions(self._node_id).items()
            if network_id in networks.feeds
        }
        updates = []
        for network_id in self._positions.keys() - subscriptions.keys():
            del self._positions[network_id]
            updates.append(NetworkUpdate(network_id=network_id, is_gone=True))
        for network_id, reads_node_members in subscriptions.items():
            feeds, position = networks.feeds[network_id], self._positions.get(network_id)
            if position is None or not position.can_continue(feeds):
                position = self._positions[network_id] = _FeedPosition(feeds)
            updates += filter(None, self._advance(position, reads_node_members=reads_node_members))
        return updates

    def take_changed_keys(self, view: View) -> tuple[OverlayKey, ...] | None:
        """Return the IPsec keys for the node; None if they were already sent.

        Only nodes on an encrypted network get keys. Call this after `compute_updates`.
        """
        is_needed = any(position.feeds.is_encrypted for position in self._positions.values())
        keyring = get_keyring(next(iter(view.clusters), None)) if is_needed else ()
        keys = tuple(OverlayKey(key.clock, key.key) for key in keyring)
        if keys == self._keys:
            return None
        self._keys = keys
        return keys

    def _advance(
        self, position: _FeedPosition, *, reads_node_members: bool
    ) -> Iterator[NetworkUpdate]:
        tasks, nodes = position.feeds.tasks, position.feeds.nodes
        yield tasks.read(
            position.tasks_version,
            supports_target_deltas=self._supports_target_deltas,
            supports_canary_deltas=self._supports_canary_deltas,
        )
        position.tasks_version = tasks.version
        own: tuple[Member, ...] = ()
        if reads_node_members or position.nodes_version is not None:
            yield nodes.read(position.nodes_version)
            position.nodes_version = nodes.version
        else:
            own_ids = self._node_id, gateway_id(self._node_id)
            own = tuple(nodes.members[id_] for id_ in own_ids if id_ in nodes.members)
        if own != position.own_members:
            yield NetworkUpdate(
                network_id=position.feeds.network.id,
                members=own,
                removed_members=tuple(
                    member.id for member in position.own_members if member.id not in nodes.members
                ),
            )
            position.own_members = own
        old_partners = position.partners
        position.partners = partners = position.feeds.partners.list_partners(self._node_id)
        if partners != old_partners:
            ids = {member.id for member in partners}
            yield NetworkUpdate(
                network_id=position.feeds.network.id,
                members=tuple(member for member in partners if member not in old_partners),
                removed_members=tuple(old.id for old in old_partners if old.id not in ids),
            )
