"""Connections are counted for the services that managers name, and sent with heartbeats."""

from __future__ import annotations

import asyncio

from agent.hooks import HeartbeatHooks, Hooks
from agent.overlay.connections import ConnectionCounter
from agent.swarm.node_features import NodeFeatures
from skep.api.types.deploys.connections import ConnectionCount
from skep.process.supervisor import LoopSupervisor
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeManager
from tests.fakes.overlay_plane import FakeOverlayPlane
from tests.support.waiting import step_until


async def test_connections_are_counted_for_the_services_that_heartbeats_name() -> None:
    plane, clock, manager = FakeOverlayPlane(), FakeClock(), FakeManager()
    connections = ConnectionCounter(plane, clock)
    hooks = HeartbeatHooks(
        "counts", fill=connections.fill_heartbeat, on_response=connections.on_heartbeat
    )
    features = NodeFeatures([Hooks(heartbeat=hooks)], LoopSupervisor(clock))
    counts = {("t1", 80): ConnectionCount(5, 1)}
    counting = asyncio.ensure_future(connections.poll_counts())
    await step_until(lambda: plane.counted == [()])

    manager.counted_services, plane.connections = ("s",), counts
    assert await features.send_heartbeat(manager.link()) == 5
    await step_until(lambda: plane.counted == [(), ("s",)])
    await features.send_heartbeat(manager.link())
    clock.advance(3)
    await step_until(lambda: plane.counted == [(), ("s",), ("s",)])
    counting.cancel()

    assert manager.counts == [{}, counts]
