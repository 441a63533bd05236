"""Let concurrent callers share one call, without giving any of them an outdated result."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Generic, TypeVar

T = TypeVar("T")


class SharedCall(Generic[T]):
    """Runs one call at a time. Callers that arrive meanwhile share the next call."""

    def __init__(self, call: Callable[[], Awaitable[T]]) -> None:
        self._call = call
        self._lock = asyncio.Lock()
        self._started_count = 0
        self._latest: tuple[int, T] | None = None  # the last finished call's number and result

    async def run(self) -> T:
        """Return the result of a call that started after this one. Errors are not shared."""
        earlier_count = self._started_count
        async with self._lock:
            if self._latest is None or self._latest[0] <= earlier_count:
                self._started_count += 1
                self._latest = self._started_count, await self._call()
            return self._latest[1]
