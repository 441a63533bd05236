"""Connections are counted for the services that managers name, and sent with heartbeats."""

from __future__ import annotations

import asyncio

from agent.overlay.connections import ConnectionCounter
from skep.api.types.connections import ConnectionCount
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeManager
from tests.fakes.overlay_plane import FakeOverlayPlane
from tests.support.waiting import step_until


async def test_connections_are_counted_for_the_services_that_heartbeats_name() -> None:
    plane, clock, manager = FakeOverlayPlane(), FakeClock(), FakeManager()
    connections = ConnectionCounter(plane, clock)
    counts = {("t1", 80): ConnectionCount(5, 1)}
    counting = asyncio.ensure_future(connections.poll_counts())
    await step_until(lambda: plane.counted == [()])

    manager.counted_services, plane.connections = ("s",), counts
    assert (await connections.send_heartbeat(manager, "session", 1)).period_s == 5
    await step_until(lambda: plane.counted == [(), ("s",)])
    await connections.send_heartbeat(manager, "session", 1)
    clock.advance(3)
    await step_until(lambda: plane.counted == [(), ("s",), ("s",)])
    counting.cancel()

    assert manager.counts == [{}, counts]
