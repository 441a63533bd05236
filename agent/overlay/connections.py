"""Count connections to tasks of services in a rollout, and report them with heartbeats."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from agent.ports.dispatcher import DispatcherClient, HeartbeatReply
from agent.ports.overlay import OverlayDataPlane
from skep.api.types.connections import ConnectionCounts
from skep.api.types.traffic import TrafficReport
from skep.api.types.usage import UsageReport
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

    async def send_heartbeat(
        self,
        dispatcher: DispatcherClient,
        session_id: str,
        timeout_s: float,
        usage: UsageReport | None = None,
        traffic: Sequence[TrafficReport] = (),
    ) -> HeartbeatReply:
        """Send a heartbeat with the counts, `usage` and `traffic`; return the reply."""
        reply = await dispatcher.heartbeat(session_id, timeout_s, self._counts, usage, traffic)
        if reply.counted_services != self._services:
            self._services = reply.counted_services
            self._services_changed.set()
        return reply

    async def poll_counts(self) -> None:
        """Poll the connection counts until cancelled; stay idle while no service is listed."""
        while True:
            self._services_changed.clear()
            self._counts = await self._data_plane.count_connections(self._services)
            if self._services:
                await self._clock.sleep(_POLL_S)
            else:
                await self._services_changed.wait()
