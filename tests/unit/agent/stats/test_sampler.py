"""The sampler reads counters before heartbeats, and never holds one up."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest_asyncio
from structlog.testing import capture_logs

from agent.host.core.disk_space import DiskSpace
from agent.stats.sampler import UsageSampler
from skep.api.types.monitoring.usage import UsageReport
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.counters import FakeCounters


class Harness:
    """A sampler with fake counters."""

    def __init__(self) -> None:
        self.clock = FakeClock(0)
        self.counters = FakeCounters(self.clock)
        self.disk: DiskSpace | None = None
        self.sampler = UsageSampler(self.counters.read, self.clock, lambda: self.disk)

    async def heartbeat(self, delay_s: float = 5) -> UsageReport:
        """Schedule a heartbeat, let the time pass, and return the heartbeat's report."""
        self.sampler.schedule(delay_s)
        for step_s in (0, delay_s - 0.25, 0.25):
            self.clock.advance(step_s)
            for _ in range(5):
                await asyncio.sleep(0)
        return self.sampler.take_report()


@pytest_asyncio.fixture
async def harness() -> AsyncIterator[Harness]:
    harness = Harness()
    running = asyncio.create_task(harness.sampler.run())
    yield harness
    await cancel(running)


def summarize(report: UsageReport) -> tuple[float, float] | None:
    return None if report.node is None else (report.node.window_s, report.age_s)


async def test_first_heartbeat_carries_a_fresh_sample(harness: Harness) -> None:
    assert summarize(await harness.heartbeat()) == (4.75, 0.25)
    assert harness.counters.reads == 2


async def test_sample_is_reported_once(harness: Harness) -> None:
    await harness.heartbeat()

    assert harness.sampler.take_report() == UsageReport()


async def test_slow_reading_goes_with_the_next_heartbeat(harness: Harness) -> None:
    await harness.heartbeat()
    harness.counters.is_responsive.clear()
    assert await harness.heartbeat() == UsageReport()

    harness.counters.is_responsive.set()

    assert summarize(await harness.heartbeat()) == (10, 0.25)


async def test_frequent_heartbeats_carry_a_sample_every_two_seconds(harness: Harness) -> None:
    reports = [await harness.heartbeat(1) for _ in range(7)]

    assert [report.node.window_s for report in reports if report.node] == [2.75, 2, 2]


async def test_unreadable_counters_are_logged_once_and_tried_again(harness: Harness) -> None:
    harness.counters.error = OSError("no /proc")
    with capture_logs() as logs:
        assert [await harness.heartbeat() for _ in range(3)] == [UsageReport()] * 3
    harness.counters.error = None
    await harness.heartbeat()

    assert summarize(await harness.heartbeat()) == (5, 0.25)
    assert [entry["event"] for entry in logs] == ["stats.unreadable"]


async def test_leaders_period_skips_readings_and_widens_the_window(harness: Harness) -> None:
    harness.sampler.period_s = 12

    reports = [await harness.heartbeat() for _ in range(6)]

    assert [*map(summarize, reports)] == [None, None, (14.75, 0.25), None, None, (15, 0.25)]
    assert harness.counters.reads == 3


async def test_failed_baseline_is_read_again_despite_the_leaders_period() -> None:
    harness = Harness()
    harness.sampler.period_s, harness.counters.error = 12, OSError("no /proc")
    running = asyncio.create_task(harness.sampler.run())
    await harness.heartbeat()
    harness.counters.error = None

    reports = [await harness.heartbeat() for _ in range(4)]
    await cancel(running)

    assert summarize(reports[-1]) == (15, 0.25)


async def test_report_has_the_space_of_the_data_root(harness: Harness) -> None:
    harness.disk = DiskSpace(total_bytes=100, free_bytes=40)

    report = await harness.heartbeat()

    assert (report.disk_bytes, report.disk_free_bytes) == (100, 40)
