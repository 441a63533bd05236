"""Sample resource usage shortly before each heartbeat, so that the heartbeat can report it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog
from msgspec.structs import replace

from agent.host.core.disk_space import DiskSpace
from agent.stats.core.usage import CounterReading, build_report
from skep.api.errors import SkepError
from skep.api.types.monitoring.usage import UsageReport
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# Start each reading this long before the heartbeat. If it finishes late, the next heartbeat
# reports it.
_LEAD_TIME_S = 0.3
# With a very short heartbeat period, only some heartbeats carry samples.
_MIN_INTERVAL_S = 2.0


class UsageSampler:
    """Samples resource usage in the background, so that sampling never delays a heartbeat.

    `period_s` is the minimum time between readings; the leader sets it in a large cluster.
    """

    def __init__(
        self,
        read: Callable[[], Awaitable[CounterReading]],
        clock: Clock,
        get_disk: Callable[[], DiskSpace | None] = lambda: None,
    ) -> None:
        self.period_s = 0.0
        self._read = read
        self._clock = clock
        self._get_disk = get_disk
        self._due_s = 0.0
        self._scheduled = asyncio.Event()
        self._reported: CounterReading | None = None
        self._latest: CounterReading | None = None
        self._is_failing = False

    async def run(self) -> None:
        """Take readings until cancelled. The first reading of a session serves as the baseline."""
        self._reported = self._latest = None
        while True:
            await self._take_reading()
            await self._scheduled.wait()
            self._scheduled.clear()
            await self._clock.sleep(self._due_s - self._clock.now_s())

    def schedule(self, delay_s: float) -> None:
        """Schedule a reading, if due, just before the next heartbeat (`delay_s` from now)."""
        due_s = self._clock.now_s() + delay_s
        baseline_s = self._clock.now_s() if self._reported is None else self._reported.node.time_s
        if self._is_failing or due_s - baseline_s >= self.period_s:
            self._due_s = due_s - _LEAD_TIME_S
            self._scheduled.set()

    def take_report(self) -> UsageReport:
        """Return the usage since the last report; an empty report if there is no new reading."""
        previous, latest = self._reported, self._latest
        if previous is None or latest is None:
            return UsageReport()
        if latest.node.time_s - previous.node.time_s < _MIN_INTERVAL_S:
            return UsageReport()
        self._reported = latest
        report = build_report(previous, latest, self._clock.now_s())
        if (disk := self._get_disk()) is None:
            return report
        return replace(report, disk_bytes=disk.total_bytes, disk_free_bytes=disk.free_bytes)

    async def _take_reading(self) -> None:
        try:
            self._latest = await self._read()
        except Exception as error:
            if not self._is_failing:
                log.warning(
                    "stats.unreadable",
                    error=str(error),
                    exc_info=not isinstance(error, SkepError | OSError),
                )
            self._is_failing = True
            return
        self._is_failing = False
        self._reported = self._reported or self._latest
