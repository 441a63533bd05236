"""A cache whose entries expire after a short time."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Generic, TypeVar

_MAX_ENTRIES = 256

Key = TypeVar("Key")
Value = TypeVar("Value")


class TtlCache(Generic[Key, Value]):
    """Keeps each value for its TTL; the oldest entries are evicted when the cache is full."""

    def __init__(self, ttl_s: float, now: Callable[[], float] = time.monotonic) -> None:
        self._ttl_s = ttl_s
        self._now = now
        self._entries: dict[Key, tuple[float, Value]] = {}

    def put(self, key: Key, value: Value, ttl_s: float | None = None) -> None:
        """Store a value; `ttl_s` overrides the default TTL."""
        self._entries.pop(key, None)
        while len(self._entries) >= _MAX_ENTRIES:
            self._entries.pop(next(iter(self._entries)))
        self._entries[key] = (self._now() + (self._ttl_s if ttl_s is None else ttl_s), value)

    def get(self, key: Key) -> Value | None:
        """Return a value, None if it is missing or has expired."""
        expires_s, value = self._entries.get(key, (0.0, None))
        return value if self._now() < expires_s else None
