"""The gateway is read just before each heartbeat."""

import asyncio

from agent.stats.traffic_sampler import TrafficSampler
from skep.api.errors import Internal
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import RequestCount
from tests.fakes.clock import FakeClock


async def list_heartbeats(readings):
    """Return the requests in each heartbeat. A reading is its duration, or an error."""
    clock, remaining, sent = FakeClock(), list(readings), []

    async def take_traffic():
        if isinstance(reading := remaining.pop(0), Exception):
            raise reading
        await clock.sleep(reading)
        return [TaskTraffic("web", "t1", RequestCount(1))]

    sampler = TrafficSampler(take_traffic, clock)
    task = asyncio.create_task(sampler.run())
    for _ in readings:
        sampler.schedule(5)
        for _ in range(100):
            await asyncio.sleep(0)
            clock.advance(0.05)
        (report,) = sampler.buffer.list_reports(clock.now_s())
        sampler.buffer.confirm()
        sent.append(report.services.get("web", RequestCount()).requests)
    task.cancel()
    return sent


async def test_reading_continues_after_an_error():
    assert await list_heartbeats([0, Internal("no socket"), 0]) == [1, 0, 1]


async def test_slow_gateway_is_read_earlier():
    assert await list_heartbeats([0.8, 0.8, 0.8, 0.8]) == [0, 1, 2, 1]
