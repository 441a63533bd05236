"""A bounded pipe of bytes between writers and one reader."""

from __future__ import annotations

import asyncio
from collections import deque

from process.notifier import Notifier


class ReaderStalled(Exception):
    """The reader has not read for too long."""


class Pipe:
    """Buffers about `limit_bytes`. Writers block while it is full, for at most `timeout_s`."""

    def __init__(self, limit_bytes: int, timeout_s: float) -> None:
        self._limit_bytes = limit_bytes
        self._timeout_s = timeout_s
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._is_ended = False
        self._changed = Notifier()

    async def write(self, chunk: bytes) -> None:
        """Append a chunk, waiting for free space. Errors: ReaderStalled."""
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
        """Signal end of file; the reader still receives the buffered bytes."""
        self._is_ended = True
        self._changed.notify()

    async def read(self) -> bytes | None:
        """Wait for data, and return all buffered bytes; None at end of file."""
        while not self._chunks:
            if self._is_ended:
                return None
            await self._changed.wait()
        data = b"".join(self._chunks)
        self._chunks.clear()
        self._buffered_bytes = 0
        self._changed.notify()
        return data
