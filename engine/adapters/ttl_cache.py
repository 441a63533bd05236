"""A cache whose entries expire after a short time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Generic, TypeVar

_LIMIT = 256

Key = TypeVar("Key")
Value = TypeVar("Value")


class TtlCache(Generic[Key, Value]):
    """Keeps each value for its number of seconds, and at most the newest few hundred."""

    def __init__(self, life_s: float, now: Callable[[], float] = time.monotonic) -> None:
        self._life_s = life_s
        self._now = now
        self._kept: dict[Key, tuple[float, Value]] = {}

    def put(self, key: Key, value: Value, life_s: float | None = None) -> None:
        """Store a value, for `life_s` if given."""
        self._kept.pop(key, None)
        while len(self._kept) >= _LIMIT:
            self._kept.pop(next(iter(self._kept)))
        self._kept[key] = (self._now() + (self._life_s if life_s is None else life_s), value)

    def get(self, key: Key) -> Value | None:
        """Return a value, None if it is missing or has expired."""
        until_s, value = self._kept.get(key, (0.0, None))
        return value if self._now() < until_s else None
