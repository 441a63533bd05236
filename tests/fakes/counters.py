"""Kernel counters of a node that uses one core and runs no tasks."""

from __future__ import annotations

import asyncio

from agent.stats.core.usage import CounterReading, UsageCounters
from agent.stats.sampler import UsageSampler
from agent.stats.traffic_sampler import TrafficSampler
from skep.process.clock import Clock


class FakeCounters:
    """Reads counters from the clock. A read waits for `is_responsive`, and raises `error`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.reads = 0
        self.error: Exception | None = None
        self.is_responsive = asyncio.Event()
        self.is_responsive.set()

    async def read(self) -> CounterReading:
        """Return the counters."""
        self.reads += 1
        await self.is_responsive.wait()
        if self.error is not None:
            raise self.error
        now_s = self._clock.now_s()
        return CounterReading(UsageCounters(time_s=now_s, cpu_s=now_s), {})


def idle_sampler(clock: Clock) -> UsageSampler:
    """Return the sampler of a node without tasks."""
    return UsageSampler(FakeCounters(clock).read, clock)


def idle_traffic_sampler(clock: Clock) -> TrafficSampler:
    """Return the sampler of a node without a gateway."""

    async def take_traffic():
        return ()

    return TrafficSampler(take_traffic, clock)
