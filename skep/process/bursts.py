"""Run callbacks immediately while events are rare, and batch them during a burst."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

_SPACING_S = 1 / 150
_BURST_S = 30 * _SPACING_S


class BurstCoalescer:
    """Defers callbacks by up to `delay_s` while there are more than 150 events a second.

    The burst allowance is 30 events, so a short exchange is never delayed.
    """

    def __init__(self, delay_s: float) -> None:
        self._delay_s = delay_s
        self._bucket_empty_at_s = 0.0  # when the leaky bucket of recent events has drained
        self._callbacks: dict[Callable[[], None], None] = {}
        self.is_bursting = False
        """Whether the last event was part of a burst."""

    @property
    def max_wait_s(self) -> float:
        """The maximum delay before the pending callbacks run."""
        return self._delay_s if self._callbacks else 0.0

    def count_event(self, now_s: float, weight: int = 1) -> None:
        """Record an event, which counts `weight` times."""
        empty_at_s = max(self._bucket_empty_at_s, now_s) + weight * _SPACING_S
        self.is_bursting = empty_at_s > now_s + _BURST_S
        self._bucket_empty_at_s = min(empty_at_s, now_s + _BURST_S)

    def call(self, callback: Callable[[], None]) -> None:
        """Run a callback now, or after the delay. Equal deferred callbacks run once."""
        if not self.is_bursting:
            callback()
            return
        if not self._callbacks:
            asyncio.get_running_loop().call_later(self._delay_s, self._flush)
        self._callbacks[callback] = None

    def _flush(self) -> None:
        callbacks, self._callbacks = self._callbacks, {}
        for callback in callbacks:
            callback()
