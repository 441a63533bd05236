"""A work queue with delays: keys are deduplicated, and rate-limited by a cooldown."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from heapq import heapify, heappop, heappush

from manager.loops.controller import NEVER

# After a key is processed, it is held back for this multiple of the processing time. Changes
# accumulate during this cooldown.
_COOLDOWN_FACTOR = 4.0
# A key that is processed faster than this gets no cooldown.
_MIN_DURATION_S = 0.001


class DelayQueue:
    """Yields keys in the order in which they become due. Times are monotonic, in seconds."""

    def __init__(self) -> None:
        self._ready: OrderedDict[str, None] = OrderedDict()
        self._delayed: dict[str, float] = {}
        # Min-heap of the (time, key) pairs in `_delayed`. Stale entries are removed lazily.
        self._heap: list[tuple[float, str]] = []
        self._cooldowns: dict[str, float] = {}

    def add(self, key: str, at_s: float = 0.0) -> None:
        """Enqueue a key for time `at_s`, unless it is already due earlier."""
        if key in self._ready:
            return
        at_s = max(at_s, self._cooldowns.get(key, 0.0))
        if not at_s:
            self._delayed.pop(key, None)
            self._ready[key] = None
        elif at_s < self._delayed.get(key, NEVER):
            self._delay(key, at_s)

    def iter_due(self, now_s: float) -> Iterator[str]:
        """Remove and yield the keys that are due now. The caller may stop early, and add keys."""
        while self._get_next_time_s() <= now_s:
            _, key = heappop(self._heap)
            del self._delayed[key]
            self._ready[key] = None
        for _ in range(len(self._ready)):
            key, _value = self._ready.popitem(last=False)
            self._cooldowns.pop(key, None)
            yield key

    def pop_due(self, now_s: float) -> list[str]:
        """Remove and return the keys that are due."""
        return list(self.iter_due(now_s))

    def cool_down(self, key: str, started_s: float, now_s: float) -> None:
        """Start a key's cooldown, in proportion to the time that it just took to process."""
        if now_s - started_s >= _MIN_DURATION_S:
            self._cooldowns[key] = now_s + (now_s - started_s) * _COOLDOWN_FACTOR

    def delay_s(self, now_s: float) -> float:
        """Return the seconds until the next key is due."""
        return 0.0 if self._ready else max(self._get_next_time_s() - now_s, 0.0)

    def _delay(self, key: str, at_s: float) -> None:
        if len(self._heap) > 2 * len(self._delayed):
            self._heap = [(time_s, other) for other, time_s in self._delayed.items()]
            heapify(self._heap)
        self._delayed[key] = at_s
        heappush(self._heap, (at_s, key))

    def _get_next_time_s(self) -> float:
        """Drop stale entries from the top of the heap, and return the earliest due time."""
        while self._heap:
            at_s, key = self._heap[0]
            if self._delayed.get(key) == at_s:
                return at_s
            heappop(self._heap)
        return NEVER
