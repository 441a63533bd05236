"""Read the gateway's request counts shortly before each heartbeat, which then reports them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

import structlog

from agent.stats.core.traffic import TrafficBuffer
from skep.api.errors import SkepError
from skep.api.ids import new_object_id
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

# A reading that misses its heartbeat waits a whole period for the next. So it starts this long
# before the heartbeat, plus twice the time that the last reading took.
_MIN_LEAD_TIME_S = 0.3
_MAX_LEAD_TIME_S = 2.0


class TrafficSampler:
    """Fills `buffer` in the background, so that a slow gateway never delays a heartbeat.

    take_traffic:  returns the requests since its previous call.
    """

    def __init__(
        self, take_traffic: Callable[[], Awaitable[Sequence[TaskTraffic]]], clock: Clock
    ) -> None:
        self.buffer = TrafficBuffer(new_object_id(), clock.now_s())
        self._take_traffic = take_traffic
        self._clock = clock
        self._due_s = 0.0
        self._lead_time_s = _MIN_LEAD_TIME_S
        self._scheduled = asyncio.Event()
        self._is_failing = False

    async def run(self) -> None:
        """Take readings until cancelled. It outlives sessions: a cancelled reading loses counts."""
        while True:
            await self._scheduled.wait()
            self._scheduled.clear()
            await self._clock.sleep(self._due_s - self._clock.now_s())
            await self._take_reading()

    def schedule(self, delay_s: float) -> None:
        """Schedule a reading just before the next heartbeat, which is `delay_s` from now."""
        self._due_s = self._clock.now_s() + delay_s - self._lead_time_s
        self._scheduled.set()

    async def _take_reading(self) -> None:
        started_s = self._clock.now_s()
        try:
            rows = await self._take_traffic()
        except Exception as error:
            if not self._is_failing:
                is_bug = not isinstance(error, SkepError | OSError)
                log.warning("stats.traffic_unreadable", error=str(error), exc_info=is_bug)
            self._is_failing = True
            return
        self._is_failing = False
        now_s = self._clock.now_s()
        self._lead_time_s = min(_MIN_LEAD_TIME_S + 2 * (now_s - started_s), _MAX_LEAD_TIME_S)
        self.buffer.add(rows, now_s)
