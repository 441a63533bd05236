"""Retry the writes of a node's cluster settings that have failed, as on a full disk.

A write that fails or hangs must not stop the session, which carries the report of the disk. So a
setting takes effect in memory first, and reaches the disk when that works again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, Never

from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import cancel

_RETRY_S: Final = 10.0
_WAIT_S: Final = 2.0

# Stores the current value of a setting, and returns whether the disk now has it.
Write = Callable[[], Awaitable[bool]]


class WriteRetrier:
    """Repeats each failed write until it succeeds. It sets no timer while none has failed."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failed: dict[Write, None] = {}  # an ordered set
        self._scheduled = Notifier()
        self._running: set[asyncio.Task[None]] = set()

    async def attempt(self, write: Write) -> None:
        """Write now, and again later if that fails. A slow write continues in the background."""
        timeout_s = 0 if self._running else _WAIT_S  # several writes must not add up their waits
        task = asyncio.create_task(self._write(write), name="swarm.write")
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        await asyncio.wait([task], timeout=timeout_s)
        if task.done():
            task.result()

    async def _write(self, write: Write) -> None:
        if not await write():
            self.schedule(write)

    def schedule(self, write: Write) -> None:
        """Repeat a write that has failed."""
        self._failed[write] = None
        self._scheduled.notify()

    async def run(self) -> Never:
        """Repeat the failed writes, until cancelled."""
        try:
            while True:
                await self._scheduled.wait_for(lambda: bool(self._failed))
                await self._clock.sleep(_RETRY_S)
                writes, self._failed = self._failed, {}
                for write in writes:
                    await self.attempt(write)
        finally:
            await cancel(*self._running)
