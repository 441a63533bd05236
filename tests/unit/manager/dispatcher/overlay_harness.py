"""A dispatcher that sends overlay updates, and each node's view of them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from msgspec.structs import replace

from manager.dispatcher.overlays import OverlayLoop
from manager.networks.operations import add_network
from manager.state.objects.network import Network
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import NetworkAttachmentConfig, NetworkSpec
from skep.api.types.networking.overlay import (
    Member,
    NetworkUpdate,
    OverlayKey,
    OverlayService,
    probe_partner_id,
)
from skep.api.types.services import ServiceSpec
from skep.process.bursts import BurstCoalescer
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import replicas, spec

NET = NetworkAttachmentConfig(Target="net", Aliases=["alias"])


class NodeView:
    """One node's state of its networks, built from the updates that it received."""

    def __init__(self, *, takes_canaries: bool = False) -> None:
        self._takes_canaries = takes_canaries
        self.networks: dict[str, tuple[dict[str, Member], dict[str, OverlayService]]] = {}
        self.partners: dict[str, dict[str, Member]] = {}  # by network; not among its members
        self.keys: tuple[OverlayKey, ...] = ()
        self.sequence = 0
        self.messages: list[NetworkUpdate] = []

    def apply(self, change: NetworkUpdate) -> None:
        """Apply a change."""
        if change.is_gone:
            del self.networks[change.network_id]
            return
        if change.network is not None:
            self.networks[change.network_id] = {}, {}
            self.partners[change.network_id] = {}
        members, services = self.networks[change.network_id]
        partners, suffix = self.partners[change.network_id], probe_partner_id("")
        for member in change.members:
            (partners if member.id.endswith(suffix) else members)[member.id] = member
        services.update({service.id: service for service in change.services})
        for member_id in change.removed_members:
            del (partners if member_id.endswith(suffix) else members)[member_id]
        for service_id in change.removed_services:
            del services[service_id]
        for part in change.targets:
            before = services[part.service_id].targets
            assert set(part.removed) <= {*before, *part.targets}
            targets = part.apply_to(before)
            service = replace(services[part.service_id], targets=targets)
            services[service.id] = (
                part.update_canaries(service) if self._takes_canaries else service
            )
        self.messages.append(change)

    def targets(self, network_id: str, service_id: str) -> set[str]:
        """Return the targets of a service."""
        if network_id not in self.networks:
            return set()
        service = self.networks[network_id][1].get(service_id)
        return set(service.targets) if service is not None else set()


class OverlayHarness:
    """A cluster with a network, and nodes that receive updates."""

    def __init__(self, cluster: ServiceCluster, *, supports_target_deltas: bool) -> None:
        self.cluster = cluster
        self.supports_target_deltas = supports_target_deltas
        self.loop = OverlayLoop(cluster.store, cluster.clock, cluster.sessions)
        self.views = {node_id: NodeView() for node_id in cluster.agents}
        self._listening: dict[str, asyncio.Task[None]] = {}

    def connect(self, node_id: str) -> None:
        """Start a node's stream of updates."""
        self._listening[node_id] = asyncio.create_task(self.listen(node_id))

    async def disconnect(self, node_id: str) -> None:
        """Break a node's stream."""
        listening = self._listening.pop(node_id)
        listening.cancel()
        await asyncio.gather(listening, return_exceptions=True)

    async def close(self) -> None:
        """Break all streams."""
        for node_id in list(self._listening):
            await self.disconnect(node_id)

    async def listen(self, node_id: str) -> None:
        """Apply a node's updates to its view."""
        session_id = self.cluster.agents[node_id].session_id
        view = self.views[node_id]
        with suppress(SkepError):
            updates = self.loop.changes(
                node_id, session_id, supports_target_deltas=self.supports_target_deltas
            )
            async for update in updates:
                if update.is_complete:
                    view.networks.clear()
                    view.keys = ()
                view.keys = view.keys if update.keys is None else update.keys
                for change in update.networks:
                    view.apply(change)
                view.sequence = update.sequence


@asynccontextmanager
async def overlay_harness(
    *, supports_target_deltas: bool = True, wakeups: BurstCoalescer | None = None
) -> AsyncIterator[OverlayHarness]:
    """Yield a cluster of two workers with a network `net`. `wakeups` wakes the overlay loop."""
    async with service_cluster(workers=2) as cluster:
        network = Network(id="net", spec=NetworkSpec(Name="net_name", Attachable=True))
        await cluster.store.update(lambda tx: add_network(tx, network))
        cluster.store._wakeups = wakeups
        harness = OverlayHarness(cluster, supports_target_deltas=supports_target_deltas)
        running = asyncio.ensure_future(harness.loop.run())
        for node_id in harness.views:
            harness.connect(node_id)
        try:
            yield harness
        finally:
            running.cancel()
            await asyncio.gather(running, return_exceptions=True)
            await harness.close()


def on_net(number: int) -> ServiceSpec:
    """Return a service of `number` tasks on the network."""
    return spec(replicas(number), Networks=[NET])
