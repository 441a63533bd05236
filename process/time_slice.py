"""Split long work into time slices, between which the event loop serves heartbeats and Raft."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

_LENGTH_S = 0.01


class TimeSlice:
    """Limits how long a piece of work keeps the event loop.

    A slice is measured in elapsed time, so a slow or throttled process does less work in each.
    """

    def __init__(
        self, length_s: float = _LENGTH_S, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self._length_s = length_s
        self._now_s = now_s
        self._end_s = now_s() + length_s

    def is_over(self) -> bool:
        """Return whether the work should stop, and continue in a later iteration of the loop."""
        return self._now_s() >= self._end_s

    async def yield_if_over(self) -> None:
        """If the slice is over, let the event loop run once, and start the next slice."""
        if self.is_over():
            await asyncio.sleep(0)
            self._end_s = self._now_s() + self._length_s
