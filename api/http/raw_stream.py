"""A raw connection with flow control, after the end of HTTP."""

from __future__ import annotations

import asyncio
import math
from collections import deque

from api.http.hangup import HangupWatch

READ_AHEAD_BYTES = 512 << 10
WRITE_AHEAD_BYTES = 512 << 10
# How long a client may take to end its direction after it has received everything.
LINGER_S = 60.0
# The same limit for a client that sends more than is discarded.
STOPPED_S = 1.0


class RawStream(asyncio.Protocol):
    """Fulfils hijack.Duplex on a transport; received data is not copied."""

    def __init__(self, transport: asyncio.Transport, gone: asyncio.Event) -> None:
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._gone = gone
        self._watch: HangupWatch | None = None
        self._chunks: deque[bytes] = deque()
        self._offset = 0
        self._unread = 0
        self._eof = False
        self._reading_paused = False
        self._waiting_reader: asyncio.Future[None] | None = None
        self._writable = asyncio.Event()
        self._writable.set()
        self._is_leaving = False
        self._droppable = math.inf
        self._linger: asyncio.TimerHandle | None = None
        transport.set_write_buffer_limits(high=WRITE_AHEAD_BYTES)

    def data_received(self, data: bytes) -> None:
        """Queue received data; pause the client if too much is unread."""
        if self._is_leaving:
            self._drop(len(data))
            return
        self._chunks.append(data)
        self._unread += len(data)
        if self._unread > READ_AHEAD_BYTES and not self._reading_paused:
            self._reading_paused = True
            self._transport.pause_reading()
        self._wake_reader()

    def eof_received(self) -> bool:
        """Keep our direction open after the client's end of stream, unless we have ended it."""
        self._eof = True
        self._wake_reader()
        return not self._is_leaving

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify all who wait."""
        self._eof = True
        self._gone.set()
        self._writable.set()
        self._wake_reader()
        self._stop_waiting()

    def pause_writing(self) -> None:
        """Make writers wait: the client is slow."""
        self._writable.clear()

    def resume_writing(self) -> None:
        """Let writers continue; after `close`, everything is sent."""
        self._writable.set()
        if self._is_leaving and self._linger is None:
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
        self._check()
        self._transport.write(data)
        if not self._writable.is_set():
            await self._writable.wait()
            self._check()

    async def flush(self) -> None:
        """Return when the kernel has all that was written, or the client is gone."""
        if self._transport.is_closing():
            return
        self._transport.set_write_buffer_limits(high=0)
        if self._transport.get_write_buffer_size():
            await self._writable.wait()
        if not self._transport.is_closing():
            self._transport.set_write_buffer_limits(high=WRITE_AHEAD_BYTES)

    def write_eof(self) -> None:
        """End our direction; the client may go on sending."""
        if not self._transport.is_closing() and self._transport.can_write_eof():
            self._transport.write_eof()

    async def closed(self) -> None:
        """Return when the client is fully gone."""
        if self._watch is None and not self._transport.is_closing():
            self._watch = HangupWatch(self._transport, self._transport.abort)
        await self._gone.wait()

    def close(self, drop_bytes: float = math.inf) -> None:
        """End our direction after all data is sent, and close when the client ends its own.

        Data that the client still sends is discarded. Otherwise, the kernel would answer with a
        reset, and the client would lose unread output. A slow client has unlimited time for the
        output, and LINGER_S after it.
        drop_bytes: how much is discarded; a client that sends more is paused, then disconnected.
        """
        if self._is_leaving or self._gone.is_set():
            return
        self._is_leaving = True
        self._droppable = drop_bytes
        self._stop_waiting()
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
        self._droppable -= size
        if self._droppable < 0:
            self._stop_waiting()
            self._transport.pause_reading()
            self._linger = self._loop.call_later(STOPPED_S, self._transport.close)

    def _stop_waiting(self) -> None:
        if self._watch is not None:
            self._watch.close()
        if self._linger is not None:
            self._linger.cancel()

    def _check(self) -> None:
        if self._gone.is_set() or self._is_leaving or self._transport.is_closing():
            raise ConnectionResetError("the client is gone")

    def _wake_reader(self) -> None:
        if self._waiting_reader is not None and not self._waiting_reader.done():
            self._waiting_reader.set_result(None)
