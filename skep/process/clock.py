"""The `Clock` interface, which lets tests control time, and the system's clock."""

from __future__ import annotations

import asyncio
import time
from datetime import UTC, datetime
from typing import Protocol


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


def read_datetime(clock: Clock) -> datetime:
    """Return a clock's wall time in UTC."""
    return datetime.fromtimestamp(clock.now_ns() / 1e9, UTC)
