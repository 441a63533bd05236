"""A bounded pipe of bytes between writers and one reader."""

from __future__ import annotations

import asyncio
from collections import deque

from process.notifier import Notifier


class ReaderStalled(Exception):
    """The reader has not read for too long."""


class Pipe:
    """Holds about `limit_bytes`; writers to a full pipe wait, for a limited time."""

    def __init__(self, limit_bytes: int, timeout_s: float) -> None:
        self._limit_bytes = limit_bytes
        self._timeout_s = timeout_s
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._is_ended = False
        self._changed = Notifier()

    async def write(self, chunk: bytes) -> None:
        """Add a chunk, waiting for space. Errors: Stalled."""
        try:
            async with asyncio.timeout(self._timeout_s):
                while self._buffered_bytes >= self._limit_bytes and not self._is_ended:
                    await self._changed.wait()
        except TimeoutError as error:
            raise ReaderStalled from error
        self._chunks.append(chunk)
        self._buffered_bytes += len(chunk)
        self._changed.notify()

    def end(self) -> None:
        """End the stream after the bytes held now."""
        self._is_ended = True
        self._changed.notify()

    async def read(self) -> bytes | None:
        """Return all bytes held, once there are some; None at the end."""
        while not self._chunks:
            if self._is_ended:
                return None
            await self._changed.wait()
        data = b"".join(self._chunks)
        self._chunks.clear()
        self._buffered_bytes = 0
        self._changed.notify()
        return data
