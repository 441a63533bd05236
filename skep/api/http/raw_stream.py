"""A hijacked connection as a byte stream with flow control."""

from __future__ import annotations

import asyncio
import math
from collections import deque

from skep.api.http.hangup import HangupWatch

READ_AHEAD_BYTES = 512 << 10
WRITE_BUFFER_BYTES = 512 << 10
# How long a client may take to close its side after it has received everything.
LINGER_S = 60.0
# The linger time for a client that keeps sending beyond the discard limit.
OVERFLOW_LINGER_S = 1.0


class RawStream(asyncio.Protocol):
    """Implements `hijack.Duplex` on a transport, without copying received data."""

    def __init__(self, transport: asyncio.Transport, disconnected: asyncio.Event) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._disconnected = disconnected
        self._hangup_watch: HangupWatch | None = None
        self._chunks: deque[bytes] = deque()
        self._offset = 0
        self._unread_bytes = 0
        self._eof = False
        self._reading_paused = False
        self._waiting_reader: asyncio.Future[None] | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self._is_closing = False
        self._discard_budget_bytes = math.inf
        self._linger_timer: asyncio.TimerHandle | None = None
        transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)

    def data_received(self, data: bytes) -> None:
        """Buffer received data; pause reading if the buffer exceeds its limit."""
        if self._is_closing:
            self._discard(len(data))
            return
        self._chunks.append(data)
        self._unread_bytes += len(data)
        if self._unread_bytes > READ_AHEAD_BYTES and not self._reading_paused:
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
        """Block writers until the client has caught up."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Let writers continue. After `close`, this means that all output has been sent."""
        self._writable.set()
        if self._is_closing and self._linger_timer is None:
            self._linger_timer = self._loop.call_later(LINGER_S, self._transport.close)

    async def read(self, limit: int = 65536) -> bytes:
        """Read up to `limit` bytes; return b"" at EOF."""
        while not self._chunks:
            if self._eof:
                return b""
            self._waiting_reader = self._loop.create_future()
            try:
                await self._waiting_reader
            finally:
                self._waiting_reader = None
        data = self._take(limit)
        if self._reading_paused and self._unread_bytes < READ_AHEAD_BYTES // 2:
            self._reading_paused = False
            if not self._transport.is_closing():
                self._transport.resume_reading()
        return data

    def _take(self, limit: int) -> bytes:
        first = self._chunks[0]
        end = self._offset + limit
        data = first[self._offset : end] if self._offset or end < len(first) else first
        self._unread_bytes -= len(data)
        if end < len(first):
            self._offset = end
        else:
            self._offset = 0
            self._chunks.popleft()
        return data

    async def write(self, data: bytes) -> None:
        """Send data, waiting while the send buffer is full. Errors: ConnectionResetError."""
        self._check_open()
        self._transport.write(data)
        if not self._writable.is_set():
            await self._writable.wait()
            self._check_open()

    async def flush(self) -> None:
        """Wait until the kernel has accepted all written data, or the client has disconnected."""
        if self._transport.is_closing():
            return
        self._transport.set_write_buffer_limits(high=0)
        if self._transport.get_write_buffer_size():
            await self._writable.wait()
        if not self._transport.is_closing():
            self._transport.set_write_buffer_limits(high=WRITE_BUFFER_BYTES)

    def write_eof(self) -> None:
        """Half-close the connection; the client may still send."""
        if not self._transport.is_closing() and self._transport.can_write_eof():
            self._transport.write_eof()

    async def closed(self) -> None:
        """Wait until the client has disconnected; a half-close does not count."""
        if self._hangup_watch is None and not self._transport.is_closing():
            self._hangup_watch = HangupWatch(self._transport, self._transport.abort)
        await self._disconnected.wait()

    def close(self, discard_limit_bytes: float = math.inf) -> None:
        """Half-close once all data is sent, and close when the client closes its side.

        Data that the client still sends is discarded. Otherwise, the kernel would respond with a
        reset, and the client would lose unread output. A slow client may take any time to receive
        the output, and then has LINGER_S to close.

        discard_limit_bytes: the most input to discard; a client that sends more is disconnected.
        """
        if self._is_closing or self._disconnected.is_set():
            return
        self._is_closing = True
        self._discard_budget_bytes = discard_limit_bytes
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

    def _discard(self, size: int) -> None:
        self._discard_budget_bytes -= size
        if self._discard_budget_bytes < 0:
            self._stop_watch_and_timer()
            self._transport.pause_reading()
            self._linger_timer = self._loop.call_later(OVERFLOW_LINGER_S, self._transport.close)

    def _stop_watch_and_timer(self) -> None:
        if self._hangup_watch is not None:
            self._hangup_watch.close()
        if self._linger_timer is not None:
            self._linger_timer.cancel()

    def _check_open(self) -> None:
        if self._disconnected.is_set() or self._is_closing or self._transport.is_closing():
            raise ConnectionResetError("the client has disconnected")

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)
