"""An agent's overlay synchronization, and the updates that it receives."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from agent.overlay.sync import OverlaySync
from skep.api.types.cluster_networks import ClusterNetwork, NetworkSpec
from skep.api.types.networking.overlay import NetworkUpdate, OverlayUpdate
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeManager
from tests.fakes.link import start_loops
from tests.fakes.overlay_plane import FakeOverlayPlane


def network(network_id: str) -> ClusterNetwork:
    """Return a network of the cluster."""
    return ClusterNetwork(ID=network_id, Spec=NetworkSpec(Name=f"{network_id}_name"))


def full_update(network_id: str) -> NetworkUpdate:
    """Return the update that announces a network."""
    return NetworkUpdate(network_id=network_id, network=network(network_id))


class OverlayHarness:
    """An `OverlaySync` with a fake engine and a fake manager."""

    def __init__(self) -> None:
        self.plane = FakeOverlayPlane()
        self.clock = FakeClock()
        self.manager = FakeManager()
        self.overlays = OverlaySync(self.plane, self.clock, lambda: "n", lambda: "10.0.0.1")

    @asynccontextmanager
    async def session(self) -> AsyncIterator[None]:
        """Run the loops of a session."""
        link = self.manager.link(self.clock)
        loops = start_loops(self.overlays.list_loops(), self.overlays.list_session_loops(link))
        try:
            yield
        finally:
            for loop in loops:
                loop.cancel()
            await asyncio.gather(*loops, return_exceptions=True)

    def send_update(
        self, sequence: int, *networks: NetworkUpdate, is_complete: bool = False
    ) -> None:
        """Make the manager send an update."""
        update = OverlayUpdate(is_complete=is_complete, networks=networks, sequence=sequence)
        self.manager.overlay_updates.put_nowait(update)
