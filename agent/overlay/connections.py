"""Count connections to tasks of services in a rollout, and report them with heartbeats."""

from __future__ import annotations

import asyncio

from agent.overlay.data_plane import OverlayDataPlane
from protos.connections import to_wire
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from skep.api.types.deploys.connections import ConnectionCounts
from skep.process.clock import Clock

_POLL_S = 2.0


class ConnectionCounter:
    """Counts this node's connections to the services listed in heartbeat replies."""

    def __init__(self, data_plane: OverlayDataPlane, clock: Clock) -> None:
        self._data_plane = data_plane
        self._clock = clock
        self._services: tuple[str, ...] = ()
        self._services_changed = asyncio.Event()
        self._counts: ConnectionCounts | None = None

    def fill_heartbeat(self, request: HeartbeatRequest) -> None:
        """Add the counts to a heartbeat, if this node collects any."""
        if (counts := to_wire(self._counts)) is not None:
            request.connections.CopyFrom(counts)

    def on_heartbeat(self, response: HeartbeatResponse) -> None:
        """Count the services that the leader names."""
        if (services := tuple(response.counted_services)) != self._services:
            self._services = services
            self._services_changed.set()

    async def poll_counts(self) -> None:
        """Poll the connection counts until cancelled; stay idle while no service is listed."""
        while True:
            self._services_changed.clear()
            self._counts = await self._data_plane.count_connections(self._services)
            if self._services:
                await self._clock.sleep(_POLL_S)
            else:
                await self._services_changed.wait()
