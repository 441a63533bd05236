"""A work queue with delays: keys are deduplicated, and rate-limited by a cooldown."""

from __future__ import annotations

from manager.loops.controller import NEVER

# A key cools down for this many times as long as its last run took, while changes accumulate.
_COOLDOWN_FACTOR = 4.0
# Shorter runs cause no cooldown.
_MIN_DURATION_S = 0.001


class DelayQueue:
    """Maps keys to the times at which they are due, in seconds on the monotonic clock."""

    def __init__(self) -> None:
        self._due: dict[str, float] = {}
        self._cooldowns: dict[str, float] = {}

    def add(self, key: str, at_s: float = 0.0) -> None:
        """Enqueue a key for time `at_s`, unless it is already due earlier."""
        due_s = self._due.get(key)
        if due_s is None or at_s < due_s:
            self._due[key] = at_s

    def pop_due(self, now_s: float) -> list[str]:
        """Remove and return the keys that are due."""
        due = [
            key
            for key, at_s in self._due.items()
            if at_s <= now_s and self._cooldowns.get(key, 0.0) <= now_s
        ]
        for key in due:
            del self._due[key]
            self._cooldowns.pop(key, None)
        return due

    def cool_down(self, key: str, started_s: float, now_s: float) -> None:
        """Delay a key in proportion to the duration of the run that has just ended."""
        if now_s - started_s >= _MIN_DURATION_S:
            self._cooldowns[key] = now_s + (now_s - started_s) * _COOLDOWN_FACTOR

    def delay_s(self, now_s: float) -> float:
        """Return the seconds until the next key is due."""
        next_due_s = min(
            (max(at_s, self._cooldowns.get(key, 0.0)) for key, at_s in self._due.items()),
            default=NEVER,
        )
        return max(next_due_s - now_s, 0.0)
