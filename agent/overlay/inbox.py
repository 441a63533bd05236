"""The buffer between the stream of overlay updates and the loop that applies them."""

from __future__ import annotations

from collections.abc import AsyncIterable, AsyncIterator

from agent.overlay.core.updates import merge_updates
from protos.overlay import from_wire as update_from_wire
from protos.skep.v1 import overlay_pb2 as overlay_wire
from skep.api.types.networking.overlay import OverlayUpdate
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


async def reassemble_updates(
    messages: AsyncIterable[overlay_wire.OverlayMessage],
) -> AsyncIterator[OverlayUpdate]:
    """Reassemble updates that were split into several messages.

    Applying the first fragment on its own would remove the routes in the remaining fragments.
    """
    update: OverlayUpdate | None = None
    async for message in messages:
        fragment = update_from_wire(message)
        update = fragment if update is None else merge_updates(update, fragment)
        if not message.has_more:
            yield update
            update = None
