"""The stdio of a process, in memory."""

from __future__ import annotations

import asyncio


class FakeMonitorStream:
    """Implements `MonitorStream`; `output` and `end` act as the process, `typed` is its stdin."""

    def __init__(self) -> None:
        self.typed = bytearray()
        self.stdin_closed = False
        self.closing = asyncio.Event()
        self._chunks: asyncio.Queue[tuple[int, bytes] | None] = asyncio.Queue()
        self._changed = asyncio.Event()

    def output(self, stream: int, data: bytes) -> None:
        """Write as the process."""
        self._chunks.put_nowait((stream, data))

    def end(self) -> None:
        """End the output, as when the process exits."""
        self._chunks.put_nowait(None)

    async def until_typed(self, data: bytes) -> None:
        """Return once stdin holds `data`."""
        async with asyncio.timeout(5):
            while data not in self.typed:
                self._changed.clear()
                await self._changed.wait()

    async def until_stdin_closed(self) -> None:
        """Return once stdin ended."""
        async with asyncio.timeout(5):
            while not self.stdin_closed:
                self._changed.clear()
                await self._changed.wait()

    async def read(self) -> tuple[int, bytes] | None:
        """Return the next chunk of output."""
        return await self._chunks.get()

    async def write(self, data: bytes) -> None:
        """Append to stdin."""
        self.typed += data
        self._changed.set()

    def write_eof(self) -> None:
        """Close stdin."""
        self.stdin_closed = True
        self._changed.set()

    def close(self) -> None:
        """Disconnect."""
        self.closing.set()

    @property
    def is_closed(self) -> bool:
        """Whether `close` was called."""
        return self.closing.is_set()
