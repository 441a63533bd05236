"""Count connections to tasks of services in a rollout, and report them with heartbeats."""

from __future__ import annotations

import asyncio

from agent.ports.dispatcher import DispatcherClient
from agent.ports.overlay import OverlayPlane
from api.types.connections import ConnectionCounts
from process.clock import Clock

_READ_AGAIN_S = 2.0


class CountedConnections:
    """Connections counted on this node, for services that the managers name in heartbeats."""

    def __init__(self, plane: OverlayPlane, clock: Clock) -> None:
        self._plane = plane
        self._clock = clock
        self._services: tuple[str, ...] = ()
        self._asked = asyncio.Event()
        self._found: ConnectionCounts | None = None

    async def send_heartbeat(
        self, dispatcher: DispatcherClient, session_id: str, timeout_s: float
    ) -> float:
        """Send a heartbeat with the counts; return the seconds until the next one."""
        answer = await dispatcher.heartbeat(session_id, timeout_s, self._found)
        if answer.counted_services != self._services:
            self._services = answer.counted_services
            self._asked.set()
        return answer.period_s

    async def count(self) -> None:
        """Read the counts regularly while there are services to count for."""
        while True:
            self._asked.clear()
            self._found = await self._plane.count_connections(self._services)
            if self._services:
                await self._clock.sleep(_READ_AGAIN_S)
            else:
                await self._asked.wait()
