"""Hand `docker restart` of a task's container to the agent, so that the task survives it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeAlias

StopContainer: TypeAlias = Callable[[], Awaitable[None]]


class RestartChannel:
    """Carries one restart from the engine to the controller that watches the container."""

    def __init__(self) -> None:
        self._stop: StopContainer | None = None
        self._requested = asyncio.Event()
        self._closed = asyncio.Event()

    @property
    def is_open(self) -> bool:
        """Whether the controller still listens, or is restarting the container."""
        return not self._closed.is_set()

    async def request(self, stop: StopContainer) -> None:
        """Ask for a restart, or join the one in progress; return once it has ended either way."""
        self._stop = stop
        self._requested.set()
        await self._closed.wait()

    async def receive(self) -> StopContainer:
        """Wait for a request; return a function that stops with the client's signal and timeout."""
        await self._requested.wait()
        assert self._stop is not None
        return self._stop

    def close(self) -> None:
        """Release the waiting clients."""
        self._closed.set()
