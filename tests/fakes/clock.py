"""A fake clock that moves only when a test advances it."""

from __future__ import annotations

import asyncio


class FakeClock:
    """Implements `Clock`; `advance` moves the time, and wakes the sleepers that are due."""

    def __init__(self, now_ns: int = 1_700_000_000_000_000_000) -> None:
        self._now_ns = now_ns
        self.wall_offset_s = 0
        self._sleepers: list[tuple[int, asyncio.Future[None]]] = []

    def now_ns(self) -> int:
        """Return nanoseconds since the epoch."""
        return self._now_ns + self.wall_offset_s * 10**9

    def now_s(self) -> float:
        """Return seconds of the same clock."""
        return self._now_ns / 1e9

    async def sleep(self, seconds: float) -> None:
        """Return once `advance` has reached the deadline."""
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._sleepers.append((self._now_ns + int(seconds * 1e9), future))
        await future

    def advance(self, seconds: float) -> None:
        """Advance the time."""
        self._now_ns += int(seconds * 1e9)
        for deadline_ns, future in self._sleepers:
            if deadline_ns <= self._now_ns and not future.done():
                future.set_result(None)
        self._sleepers = [sleeper for sleeper in self._sleepers if not sleeper[1].done()]
