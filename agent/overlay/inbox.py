"""The buffer between the stream of overlay updates and the loop that applies them."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.core.overlay_updates import merge_updates
from skep.api.types.overlay import OverlayUpdate
from skep.process.notifier import Notifier


class UpdateInbox:
    """Buffers updates, coalescing all that arrive while an earlier update is being applied."""

    def __init__(self) -> None:
        self._pending: OverlayUpdate | None = None
        self._is_closed = False
        self._changed = Notifier()

    async def receive(self, updates: AsyncIterator[OverlayUpdate]) -> None:
        """Receive updates until the stream ends; its errors propagate."""
        try:
            async for update in updates:
                pending = self._pending
                self._pending = update if pending is None else merge_updates(pending, update)
                self._changed.notify()
        finally:
            self.close()

    def close(self) -> None:
        """Stop waiting for updates."""
        self._is_closed = True
        self._changed.notify()

    async def next(self) -> OverlayUpdate | None:
        """Wait for the next update; return None once the inbox is closed and empty."""
        while self._pending is None and not self._is_closed:
            await self._changed.wait()
        update, self._pending = self._pending, None
        return update
