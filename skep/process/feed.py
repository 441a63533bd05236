"""A stream of values that needs no task or coroutine while it is idle.

The leader keeps four streams open per agent. Implemented as async generators in tasks, they
accounted for a quarter of the leader's per-agent memory.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from typing import Generic, TypeVar

T = TypeVar("T")


class Feed(ABC, Generic[T]):
    """A single-reader stream. Values are computed on read, so changes coalesce for a slow reader.

    The producer calls `wake` and `close`. The reader sets `on_wake`, calls `read` at the start and
    after each wake-up, and `release` at the end. `async for` does all of that in the caller's task.
    """

    __slots__ = ("_close_reason", "_is_woken", "on_wake")

    def __init__(self) -> None:
        self.on_wake: Callable[[], None] | None = None
        self._is_woken = True
        self._close_reason: Exception | None = None

    @abstractmethod
    def collect(self) -> Iterable[T]:
        """Return the pending values, if any."""

    @abstractmethod
    def release(self) -> None:
        """Unregister the feed from its producer, once the reader is done."""

    @property
    def is_closed(self) -> bool:
        """Whether `close` has been called."""
        return self._close_reason is not None

    def wake(self) -> None:
        """Notify the reader that values may be pending."""
        self._is_woken = True
        if self.on_wake is not None:
            self.on_wake()

    def close(self, reason: Exception) -> None:
        """Make all further reads raise an error. Only the first reason is kept."""
        self._close_reason = self._close_reason or reason
        self.wake()

    def read(self) -> Iterator[T]:
        """Yield values until none is pending. Errors: the exception passed to `close`."""
        while self._close_reason is None:
            if not self._is_woken:
                return
            self._is_woken = False
            yield from self.collect()
        raise self._close_reason

    async def __aiter__(self) -> AsyncGenerator[T, None]:
        woken = asyncio.Event()
        self.on_wake = woken.set
        try:
            while True:
                for value in self.read():
                    yield value
                woken.clear()
                await woken.wait()
        finally:
            self.release()
