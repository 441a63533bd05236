"""A fake client of a hijacked connection, which can half-close, stall and disconnect."""

from __future__ import annotations

import asyncio


class FakeClient:
    """Implements `Duplex`. `send` and `end_input` provide input; `received` has the output."""

    def __init__(self, *, reads_output: bool = True) -> None:
        self.received = bytearray()
        self.is_closed = False
        self._input: asyncio.Queue[bytes] = asyncio.Queue()
        self._input_ended = False
        self._disconnected = asyncio.Event()
        self._reading = asyncio.Event()
        self._arrived = asyncio.Event()
        if reads_output:
            self._reading.set()

    def send(self, data: bytes) -> None:
        """Send input."""
        self._input.put_nowait(data)

    def end_input(self) -> None:
        """Half-close."""
        self._input.put_nowait(b"")

    def disconnect(self) -> None:
        """Drop the connection."""
        self._disconnected.set()
        self._reading.set()
        self._input.put_nowait(b"")

    def resume(self) -> None:
        """Resume reading output."""
        self._reading.set()

    async def until_received(self, data: bytes) -> None:
        """Return once the output holds `data`."""
        async with asyncio.timeout(5):
            while data not in self.received:
                self._arrived.clear()
                await self._arrived.wait()

    async def read(self, limit: int = 65536) -> bytes:
        """Return the next input; b"" at its end."""
        if self._input_ended:
            return b""
        data = await self._input.get()
        self._input_ended = not data
        return data[:limit]

    async def write(self, data: bytes) -> None:
        """Record output; block while the client does not read."""
        await self._reading.wait()
        if self._disconnected.is_set():
            raise ConnectionError
        self.received += data
        self._arrived.set()

    async def flush(self) -> None:
        """Do nothing: there is no buffer."""

    def write_eof(self) -> None:
        """End the output."""
        self.is_closed = True

    async def closed(self) -> None:
        """Wait until the client has disconnected."""
        await self._disconnected.wait()

    def close(self) -> None:
        """Close from this side."""
        self.is_closed = True
