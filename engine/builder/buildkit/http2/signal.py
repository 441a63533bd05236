"""A condition that costs nothing while nobody waits for it."""

from __future__ import annotations

import asyncio


class Signal:
    """Wakes those that wait at the moment."""

    def __init__(self) -> None:
        self._event: asyncio.Event | None = None

    def fire(self) -> None:
        """Wake them; they look for themselves whether it is what they wait for."""
        if self._event is not None:
            self._event.set()
            self._event = None

    async def wait(self) -> None:
        """Return at the next `fire`."""
        if self._event is None:
            self._event = asyncio.Event()
        await self._event.wait()
