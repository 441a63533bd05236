"""Tell refused callers when to return, so that they arrive at the rate at which they are served."""

from __future__ import annotations

import math
from typing import Final

MAX_RETRY_AFTER_S: Final = 30
_SMOOTHING: Final = 0.02


class RetryHints:
    """Gives each refused caller the next free turn, at the pace at which the queue has moved.

    Units:   now_s is seconds of a monotonic clock.
    """

    def __init__(self) -> None:
        self._interval_s = 0.01
        self._last_admission_s = self._last_turn_s = float("-inf")

    def record_admission(self, arrived_s: float, now_s: float) -> None:
        """Record that a caller has left the head of the queue."""
        interval_s = now_s - max(arrived_s, self._last_admission_s)
        self._interval_s += (interval_s - self._interval_s) * _SMOOTHING
        self._last_admission_s = now_s

    def reserve_turn_s(self, now_s: float) -> int:
        """Return the seconds until the next free turn, at least 1."""
        turn_s = max(self._last_turn_s, now_s) + self._interval_s
        self._last_turn_s = min(turn_s, now_s + MAX_RETRY_AFTER_S)
        return min(max(math.ceil(turn_s - now_s), 1), MAX_RETRY_AFTER_S)
