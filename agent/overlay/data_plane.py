"""Interface to the data plane of the engine's overlay networks.

A target is a task that a service's load balancer forwards to. A retired target gets no new
connections, but keeps its established ones. Flows are conntrack entries.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Protocol

from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.deploys.connections import ConnectionCounts
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.api.types.networking.overlay import NetworkUpdate, OverlayKey, OverlayUpdate


class SavedOverlays(Protocol):
    """Persists the applied updates across daemon restarts. Failures are only logged."""

    async def load(self, node_id: str) -> OverlayUpdate | None:
        """Return this node's saved state as a complete update, without keys and certificates."""
        ...

    async def save(self, update: OverlayUpdate, node_id: str) -> None:
        """Add an update. The first update after the daemon starts must be complete."""

    async def remove(self) -> None:
        """Discard the saved state."""


class OverlayDataPlane(Protocol):
    """Overlay networks on this node. Any method may raise SkepError."""

    def network_ids(self) -> set[str]:
        """Return the ids of the overlay networks that exist in the engine."""
        ...

    def has_restored_sandboxes(self) -> bool:
        """Return whether sandboxes on overlay networks survived the daemon's restart."""
        ...

    def attachments(self) -> set[tuple[str, str]]:
        """Return the (container id, network id) pairs of standalone containers."""
        ...

    async def put(self, network: ClusterNetwork, node_address: str) -> None:
        """Create or update an overlay network; ignore networks of other drivers.

        `node_address` is this node's VXLAN tunnel endpoint (VTEP) address.
        """
        ...

    async def drop(self, network_id: str) -> bool:
        """Remove a network; return False if containers are still attached to it.

        When the ingress network is removed, this node stops publishing service ports.
        """
        ...

    async def delete_unanswered_flows(self) -> None:
        """Delete TCP flows to unresponsive, recently retired targets and to zero-weight targets."""
        ...

    async def age_flows(self) -> None:
        """Delete flows to targets that were already retired or removed at the previous call.

        A retired target loses its UDP flows and unanswered TCP flows; a removed target loses all.
        """
        ...

    async def is_rekeying_due(self) -> bool:
        """Return whether this node's IPsec key has reached its packet limit."""
        ...

    async def set_keys(self, keys: Sequence[OverlayKey]) -> None:
        """Replace the keys that encrypt traffic between nodes."""
        ...

    async def apply(self, update: NetworkUpdate, node_id: str) -> None:
        """Apply an update to a known network."""
        ...

    async def prepare_routes(self, update: OverlayUpdate, node_id: str) -> None:
        """Apply the route changes that must reach the HTTP gateway before the network changes."""
        ...

    async def apply_routes(self, update: OverlayUpdate) -> None:
        """Apply the remaining route changes to the HTTP gateway, after the network changes."""
        ...

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        ...

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the HTTP gateway's certificates for a service."""
        ...

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the ids of removed targets that still serve requests from the HTTP gateway."""
        ...

    async def gateway_report(self) -> GatewayReport | None:
        """Return the gateway's request counts and problems; None if this node needs no gateway."""
        ...

    async def repair_gateway(self) -> None:
        """Retry the gateway operations that have failed. Call it every few seconds."""
        ...

    async def count_connections(self, services: Collection[str]) -> ConnectionCounts | None:
        """Return the connections opened on this node to tasks of these services.

        Counting starts with the first call and covers these services only. Returns None if the
        kernel lacks the required support. Call it every few seconds.
        """
        ...
