"""A hijacked connection as a byte stream with flow control."""

from __future__ import annotations

import asyncio
import math
from collections import deque

from api.http.hangup import HangupWatch

READ_AHEAD_BYTES = 512 << 10
WRITE_AHEAD_BYTES = 512 << 10
# How long a client may take to close its side after it has received everything.
LINGER_S = 60.0
# The same limit for a client that sends more than is discarded.
OVERFLOW_LINGER_S = 1.0


class RawStream(asyncio.Protocol):
    """Implements `hijack.Duplex` on a transport, without copying received data."""

    def __init__(self, transport: asyncio.Transport, disconnected: asyncio.Event) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._disconnected = disconnected
        self._watch: HangupWatch | None = None
        self._chunks: deque[bytes] = deque()
        self._offset = 0
        self._unread = 0
        self._eof = False
        self._reading_paused = False
        self._waiting_reader: asyncio.Future[None] | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self._is_closing = False
        self._drop_budget_bytes = math.inf
        self._linger: asyncio.TimerHandle | None = None
        transport.set_write_buffer_limits(high=WRITE_AHEAD_BYTES)

    def data_received(self, data: bytes) -> None:
        """Queue received data; pause the client if too much is unread."""
        if self._is_closing:
            self._drop(len(data))
            return
        self._chunks.append(data)
        self._unread += len(data)
        if self._unread > READ_AHEAD_BYTES and not self._reading_paused:
            self._reading_paused = True
            self._transport.pause_reading()
        self._wake_reader()

    def eof_received(self) -> bool:
        """Keep our side open after the client's half-close, unless we are closing."""
        self._eof = True
        self._wake_reader()
        return not self._is_closing

    def connection_lost(self, exc: Exception | None) -> None:
        """Wake all waiting readers and writers."""
        self._eof = True
        self._disconnected.set()
        self._writable.set()
        self._wake_reader()
        self._stop_watch_and_timer()

    def pause_writing(self) -> None:
        """Make writers wait: the client is slow."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Let writers continue. After `close`, this means that all output has been sent."""
        self._writable.set()
        if self._is_closing and self._linger is None:
            self._linger = self._loop.call_later(LINGER_S, self._transport.close)

    async def read(self, limit: int = 65536) -> bytes:
        """Return the next bytes, at most `limit`; b"" when the client sends no more."""
        while not self._chunks:
            if self._eof:
                return b""
            self._waiting_reader = self._loop.create_future()
            try:
                await self._waiting_reader
            finally:
                self._waiting_reader = None
        data = self._take(limit)
        if self._reading_paused and self._unread < READ_AHEAD_BYTES // 2:
            self._reading_paused = False
            if not self._transport.is_closing():
                self._transport.resume_reading()
        return data

    def _take(self, limit: int) -> bytes:
        first = self._chunks[0]
        end = self._offset + limit
        data = first[self._offset : end] if self._offset or end < len(first) else first
        self._unread -= len(data)
        if end < len(first):
            self._offset = end
        else:
            self._offset = 0
            self._chunks.popleft()
        return data

    async def write(self, data: bytes) -> None:
        """Send, waiting while the client is slow. Errors: ConnectionResetError."""
        self._check_open()
        self._transport.write(data)
        if not self._writable.is_set():
            await self._writable.wait()
            self._check_open()

    async def flush(self) -> None:
        """Wait until the kernel has all written data, or the client has disconnected."""
        if self._transport.is_closing():
            return
        self._transport.set_write_buffer_limits(high=0)
        if self._transport.get_write_buffer_size():
            await self._writable.wait()
        if not self._transport.is_closing():
            self._transport.set_write_buffer_limits(high=WRITE_AHEAD_BYTES)

    def write_eof(self) -> None:
        """Half-close the connection; the client may still send."""
        if not self._transport.is_closing() and self._transport.can_write_eof():
            self._transport.write_eof()

    async def closed(self) -> None:
        """Wait until the client has disconnected; a half-close does not count."""
        if self._watch is None and not self._transport.is_closing():
            self._watch = HangupWatch(self._transport, self._transport.abort)
        await self._disconnected.wait()

    def close(self, drop_bytes: float = math.inf) -> None:
        """Half-close once all data is sent, and close when the client closes its side.

        Data that the client still sends is discarded. Otherwise, the kernel would respond with a
        reset, and the client would lose unread output. A slow client has unlimited time for the
        output, and LINGER_S after it.
        drop_bytes: how much is discarded; a client that sends more is paused, then disconnected.
        """
        if self._is_closing or self._disconnected.is_set():
            return
        self._is_closing = True
        self._drop_budget_bytes = drop_bytes
        self._stop_watch_and_timer()
        if self._eof or self._transport.is_closing() or not self._transport.can_write_eof():
            self._transport.close()
            return
        self._chunks.clear()
        self._transport.write_eof()
        self._transport.resume_reading()
        self._transport.set_write_buffer_limits(high=0)
        if not self._transport.get_write_buffer_size():
            self.resume_writing()

    def _drop(self, size: int) -> None:
        self._drop_budget_bytes -= size
        if self._drop_budget_bytes < 0:
            self._stop_watch_and_timer()
            self._transport.pause_reading()
            self._linger = self._loop.call_later(OVERFLOW_LINGER_S, self._transport.close)

    def _stop_watch_and_timer(self) -> None:
        if self._watch is not None:
            self._watch.close()
        if self._linger is not None:
            self._linger.cancel()

    def _check_open(self) -> None:
        if self._disconnected.is_set() or self._is_closing or self._transport.is_closing():
            raise ConnectionResetError("the client is gone")

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)
