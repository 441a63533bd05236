"""The leader closes each step once its reports are in, unless it was not running."""

import asyncio

from manager.monitoring.history.close_steps import StepCloser
from manager.reporting.stats_store import StatsStore
from tests.fakes.clock import FakeClock

START_S = 1_700_000_100  # a multiple of 30


async def list_closed(delays_s):
    """Return the start and the covered time of each step, for a term that begins at second 10."""
    clock = FakeClock((START_S + 10) * 10**9)
    stats = StatsStore(clock.now_s(), lambda: 5)
    task = asyncio.create_task(StepCloser(clock, stats).run())
    for delay_s in (0, *delays_s):
        clock.advance(delay_s)
        await asyncio.sleep(0)
    task.cancel()
    return [(step.start_s - START_S, step.covered_s) for step in stats.history]


async def test_step_is_closed_a_heartbeat_after_its_end():
    assert await list_closed([1] * 55) == [(0, 20)]
    assert await list_closed([1] * 56) == [(0, 20), (30, 30)]


async def test_frozen_leader_closes_no_steps_of_that_time():
    assert await list_closed([1] * 30 + [60] + [1] * 60) == [(0, 20), (120, 30)]
