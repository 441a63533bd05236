"""A machine's overlay networks and load balancer, which stay in its kernel without a daemon."""

from __future__ import annotations

import asyncio

from agent.overlay.core.state import AppliedUpdates
from skep.api.types.networking.overlay import NetworkUpdate, OverlayService, OverlayUpdate
from tests.fakes.overlay_plane import FakeOverlayPlane


class SimulatedPlane(FakeOverlayPlane):
    """Implements `OverlayDataPlane`, and keeps the result of the updates."""

    def __init__(self) -> None:
        super().__init__()
        self.has_sandboxes = False
        self.delay_s = 0.0
        self._state = AppliedUpdates()

    def list_targets(self, port: int) -> set[str]:
        """Return the tasks to which this machine forwards connections to a published port."""
        return {
            task_id
            for network in self._state.to_update().networks
            for service in network.services
            if any(published.PublishedPort == port for published in service.ports)
            for task_id, weight in service.targets.items()
            if weight
        }

    def find_service(self, port: int) -> OverlayService:
        """Return the service that has a published port."""
        services = (s for network in self._state.to_update().networks for s in network.services)
        return next(s for s in services if any(p.PublishedPort == port for p in s.ports))

    def list_shared_networks(self, node_id: str) -> tuple[str, ...]:
        """Return the networks on which this machine knows an endpoint of another node."""
        return tuple(
            network.network_id
            for network in self._state.to_update().networks
            if any(member.node_id == node_id for member in network.members)
        )

    async def apply(self, update: NetworkUpdate, node_id: str) -> None:
        if self.delay_s:
            await asyncio.sleep(self.delay_s)
        self._state.add(OverlayUpdate(networks=(update,)))
        self.has_sandboxes = True

    async def apply_routes(self, update: OverlayUpdate) -> None:
        pass

    async def drop(self, network_id: str) -> bool:
        self._state.add(
            OverlayUpdate(networks=(NetworkUpdate(network_id=network_id, is_gone=True),))
        )
        return await super().drop(network_id)
