"""An episode of overload in the metrics and in the events."""

from __future__ import annotations

import asyncio

from manager.overload.monitor import LoadMonitor, announce_overload
from manager.reporting.object_events import to_object_event
from manager.state.core.tables import NODES
from manager.state.core.watch import WatchFilter
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster


async def test_start_and_end_of_an_episode_are_events_of_the_leader_node() -> None:
    clock = FakeClock()
    load = LoadMonitor(clock)

    async def run_ticks(count: int, tick_s: float) -> float:
        for _ in range(count):
            for _ in range(50):
                await asyncio.sleep(0)
            clock.advance(tick_s)
        return next(load.collect_gauges()).values[0][1]

    async with small_cluster() as cluster:
        tasks = [
            asyncio.create_task(load.run()),
            asyncio.create_task(announce_overload("m1", cluster.store, load.meter, clock)),
        ]
        with cluster.store.watch(WatchFilter(NODES)) as changes:
            assert await run_ticks(10, tick_s=2.5) == 2
            (start,) = await anext(changes)
            assert await run_ticks(40, tick_s=0.5) == 0
            (end,) = await anext(changes)
        await cancel(*tasks)

    events = map(to_object_event, (start, end))
    assert [event.Attributes["overloaded.new"] for event in events] == ["true", "false"]
