"""Wake tasks that wait for a change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

T = TypeVar("T")


class ValueNotifier(Generic[T]):
    """A condition variable without a lock: `notify` wakes the current waiters, oldest first.

    Unlike `asyncio.Event` it has no state, so a notification without waiters is lost. Each
    notification carries a value, such as an exit code.
    """

    def __init__(self) -> None:
        self._waiters: dict[asyncio.Future[T], None] = {}  # an ordered set

    @property
    def has_waiters(self) -> bool:
        """Whether any caller waits for the next notification."""
        return any(not waiter.done() for waiter in self._waiters)

    def notify(self, value: T) -> None:
        """Wake all waiters."""
        if self._waiters:
            waiters, self._waiters = self._waiters, {}
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(value)

    def subscribe(self) -> asyncio.Future[T]:
        """Return a future for the next notification; cancel it to unsubscribe.

        Unlike `wait`, it registers immediately: call it before the action that causes the change.
        """
        waiter: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiters[waiter] = None
        waiter.add_done_callback(self._remove)
        return waiter

    async def wait(self) -> T:
        """Wait for the next notification, and return its value."""
        waiter: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiters[waiter] = None
        try:
            return await waiter
        finally:
            self._remove(waiter)

    async def wait_for(self, predicate: Callable[[], bool]) -> None:
        """Wait until the predicate is true; check it now and after each notification."""
        while not predicate():
            await self.wait()

    def _remove(self, waiter: asyncio.Future[T]) -> None:
        self._waiters.pop(waiter, None)


class Notifier(ValueNotifier[None]):
    """A `ValueNotifier` whose notifications carry no value."""

    def notify(self, value: None = None) -> None:
        """Wake all waiters."""
        super().notify(value)
