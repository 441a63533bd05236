"""The engine's side of overlay networks, in memory."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Sequence

from agent.overlay.sync import OverlaySync
from skep.api.errors import Internal
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.deploys.connections import ConnectionCounts
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from skep.api.types.networking.overlay import NetworkUpdate, OverlayKey, OverlayUpdate
from skep.process.clock import Clock


class FakeOverlayPlane:
    """Implements `OverlayDataPlane`.

    Networks in `used` are not dropped. Updates wait for `may_apply`, and fail for `failing` ones.
    """

    def __init__(self) -> None:
        self.networks: dict[str, ClusterNetwork] = {}
        self.applied: list[NetworkUpdate] = []
        self.used: set[str] = set()
        self.failing: set[str] = set()
        self.may_apply = asyncio.Event()
        self.may_apply.set()
        self.needs_rekeying = False
        self.keys: list[tuple[OverlayKey, ...]] = []
        self.counted: list[tuple[str, ...]] = []
        self.connections: ConnectionCounts | None = {}
        self.routed: list[OverlayUpdate] = []
        self.draining_tasks: frozenset[str] = frozenset()
        self.report: GatewayReport | None = None
        self.repairs = 0
        self.has_sandboxes = True
        self.certificates: list[HostCertificate] = []

    def network_ids(self) -> set[str]:
        """Return the ids of the stored networks."""
        return set(self.networks)

    def has_restored_sandboxes(self) -> bool:
        """Return `has_sandboxes`."""
        return self.has_sandboxes

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        """Return the prepared certificates."""
        del service_id
        return self.certificates

    def attachments(self) -> set[tuple[str, str]]:
        """Return no attachments."""
        return set()

    async def put(self, network: ClusterNetwork, node_address: str) -> None:
        """Store the network."""
        del node_address
        self.networks[network.ID] = network

    async def drop(self, network_id: str) -> bool:
        """Remove the network, unless it is in use."""
        if network_id in self.used:
            return False
        self.networks.pop(network_id, None)
        return True

    async def delete_unanswered_flows(self) -> None:
        """Do nothing."""

    async def age_flows(self) -> None:
        """Do nothing."""

    async def is_rekeying_due(self) -> bool:
        """Return `needs_rekeying`."""
        return self.needs_rekeying

    async def set_keys(self, keys: Sequence[OverlayKey]) -> None:
        """Record the keys."""
        self.keys.append(tuple(keys))

    async def count_connections(self, services: Collection[str]) -> ConnectionCounts | None:
        """Record the services, and return the prepared counts."""
        self.counted.append(tuple(services))
        return self.connections

    async def apply(self, update: NetworkUpdate, node_id: str) -> None:
        """Record the update."""
        del node_id
        await self.may_apply.wait()
        if update.network_id in self.failing:
            raise Internal("no room in the kernel")
        self.applied.append(update)

    async def prepare_routes(self, update: OverlayUpdate, node_id: str) -> None:
        """Do nothing."""

    async def apply_routes(self, update: OverlayUpdate) -> None:
        """Record the update."""
        self.routed.append(update)

    def has_route(self, service_id: str) -> bool:
        """Return whether an applied update gave the service a route."""
        services = (service for update in self.applied for service in update.services)
        return any(service.id == service_id and service.http is not None for service in services)

    async def list_draining_tasks(self) -> frozenset[str]:
        """Return the prepared draining tasks."""
        return self.draining_tasks

    async def gateway_report(self) -> GatewayReport | None:
        """Return the prepared report."""
        return self.report

    async def repair_gateway(self) -> None:
        """Count the call."""
        self.repairs += 1


def idle_overlays(clock: Clock) -> OverlaySync:
    """Return the overlay networks of a node that has none."""
    return OverlaySync(FakeOverlayPlane(), clock, lambda: "self", lambda: "10.0.0.2")
