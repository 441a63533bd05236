"""Port to the engine's overlay networks."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Protocol

from api.types.cluster_networks import ClusterNetwork
from api.types.connections import ConnectionCounts
from api.types.gateway import GatewayReport
from api.types.overlay import NetworkUpdate, OverlayKey, OverlayUpdate


class OverlayPlane(Protocol):
    """Overlay networks on this node. All calls raise SkepError."""

    def network_ids(self) -> set[str]:
        """Return the ids of the overlay networks that the engine knows."""
        ...

    def attachments(self) -> set[tuple[str, str]]:
        """Return (container's id, network's id) for containers other than tasks."""
        ...

    async def put(self, network: ClusterNetwork, node_address: str) -> None:
        """Create or update an overlay network; ignore others.

        `node_address` is the address of this node's tunnels.
        """
        ...

    async def drop(self, network_id: str) -> bool:
        """Remove a network; return False while containers are on it.

        Removing the ingress network ends the publishing of service ports on this node.
        """
        ...

    async def delete_unanswered_flows(self) -> None:
        """Delete TCP flows to recently retired targets that do not respond, or have weight 0."""
        ...

    async def age_flows(self) -> None:
        """Delete flows to targets that were already retired or removed at the previous call.

        For retired targets: UDP flows and unanswered TCP flows. For removed targets: all flows.
        """
        ...

    async def is_rekeying_due(self) -> bool:
        """Return whether this node's key has encrypted too many packets."""
        ...

    async def set_keys(self, keys: Sequence[OverlayKey]) -> None:
        """Replace the keys that encrypt traffic between nodes."""
        ...

    async def apply(self, update: NetworkUpdate, node_id: str) -> None:
        """Apply an update to a known network."""
        ...

    async def prepare_routes(self, update: OverlayUpdate, node_id: str) -> None:
        """Give the HTTP gateway the urgent part of an update, before its networks are applied."""
        ...

    async def apply_routes(self, update: OverlayUpdate) -> None:
        """Give the HTTP gateway an update, after its networks are applied."""
        ...

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        ...

    async def draining(self) -> frozenset[str]:
        """Return the tasks that are no longer targets, but still serve the gateway's requests."""
        ...

    async def gateway_report(self) -> GatewayReport | None:
        """Return the gateway's counts and problems; None while this node needs no gateway."""
        ...

    async def repair_gateway(self) -> None:
        """Retry the gateway's failed steps. Call it every few seconds."""
        ...

    async def count_connections(self, services: Collection[str]) -> ConnectionCounts | None:
        """Return the connections opened on this node to tasks of these services.

        Counting starts with the first call and covers these services only. Returns None if the
        kernel cannot count. Call it every few seconds.
        """
        ...
