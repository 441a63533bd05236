"""Retry the writes of a node's cluster settings that have failed, as on a full disk.

A failed write must not end the session, which carries the report of the full disk. So a setting
takes effect in memory first, and reaches the disk when there is room again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Never

from skep.process.clock import Clock
from skep.process.notifier import Notifier

_RETRY_S: Final = 10.0

# Stores the current value of a setting, and returns whether the disk now has it.
Write = Callable[[], Awaitable[bool]]


class WriteRetrier:
    """Repeats each failed write until it succeeds. It sets no timer while none has failed."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failed: dict[Write, None] = {}  # an ordered set
        self._scheduled = Notifier()

    async def attempt(self, write: Write) -> None:
        """Write now, and again later if that fails."""
        if not await write():
            self.schedule(write)

    def schedule(self, write: Write) -> None:
        """Repeat a write that has failed."""
        self._failed[write] = None
        self._scheduled.notify()

    async def run(self) -> Never:
        """Repeat the failed writes, until cancelled."""
        while True:
            await self._scheduled.wait_for(lambda: bool(self._failed))
            await self._clock.sleep(_RETRY_S)
            writes, self._failed = self._failed, {}
            for write in writes:
                await self.attempt(write)
