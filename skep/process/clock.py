"""The `Clock` interface, which lets tests control time, and the system's clock."""

from __future__ import annotations

import asyncio
import time
from datetime import UTC, datetime
from typing import Final, Protocol

SETTLE_S: Final = 3600.0
"""How long a jump of the wall clock must last before a node deletes anything because of it."""
_MIN_JUMP_NS: Final = 10 * 10**9
_EARLY_WAKE_S: Final = 0.002  # the event loop rounds its timers to milliseconds


class Clock(Protocol):
    """Wall-clock time, monotonic time, and sleep."""

    def now_ns(self) -> int:
        """Return nanoseconds since the epoch. May jump: use it for timestamps, not intervals."""

    def now_s(self) -> float:
        """Return monotonic seconds, which changes of the wall clock do not affect."""

    async def sleep(self, seconds: float) -> None:
        """Sleep for this long; return immediately if it is not positive."""


class SystemClock:
    """Implements `Clock` with the kernel's clocks and the running loop's timer."""

    def now_ns(self) -> int:
        """Return nanoseconds since the epoch."""
        return time.time_ns()

    def now_s(self) -> float:
        """Return monotonic seconds."""
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        """Sleep for this long; return immediately if it is not positive."""
        await asyncio.sleep(max(seconds, 0))


class SteadyTime:
    """The wall time for deletions by age. It follows a jump only once that has lasted an hour."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._since_s = clock.now_s()
        self._epoch_ns = self._last_epoch_ns = clock.now_ns() - round(self._since_s * 1e9)

    def now_ns(self) -> int:
        """Return nanoseconds since the epoch."""
        wall_ns, now_s = self._clock.now_ns(), self._clock.now_s()
        epoch_ns = wall_ns - round(now_s * 1e9)
        if abs(epoch_ns - self._last_epoch_ns) > _MIN_JUMP_NS:
            self._last_epoch_ns, self._since_s = epoch_ns, now_s
        if abs(epoch_ns - self._epoch_ns) <= _MIN_JUMP_NS or now_s - self._since_s >= SETTLE_S:
            self._epoch_ns = epoch_ns
        return wall_ns - epoch_ns + self._epoch_ns


def compute_poll_delay_s(clock: Clock, interval_s: float) -> float:
    """Return the time until the next multiple of an interval on the monotonic clock.

    A process's polls then share their wake-ups, which cost an idle node more than their work.
    The time is at least half an interval, since some loops compare or count their polls.
    """
    delay_s = interval_s + _EARLY_WAKE_S - (clock.now_s() + _EARLY_WAKE_S) % interval_s
    return max(delay_s, interval_s / 2)


async def wait_for_poll(clock: Clock, interval_s: float) -> None:
    """Sleep for half an interval to a whole one. See `compute_poll_delay_s`."""
    await clock.sleep(compute_poll_delay_s(clock, interval_s))


def read_datetime(clock: Clock) -> datetime:
    """Return a clock's wall time in UTC."""
    return datetime.fromtimestamp(clock.now_ns() / 1e9, UTC)
