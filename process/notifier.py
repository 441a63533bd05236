"""Wake tasks that wait for a change."""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class Signal:
    """Wakes all waiting tasks each time it is given."""

    def __init__(self) -> None:
        self._next = asyncio.Event()

    def give(self) -> None:
        """Wake all waiting tasks."""
        self._next.set()
        self._next = asyncio.Event()

    async def next(self) -> None:
        """Wait for the next signal."""
        await self._next.wait()

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait until the condition holds; check it now and at each signal."""
        while not condition():
            await self.next()
