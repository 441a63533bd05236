"""The base class of client-side and server-side gRPC calls: reading and writing messages."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from typing import Any, Final

from skep.api.errors import Internal
from skep.transport.connection import Connection
from skep.transport.core.http2 import Http2Stream
from skep.transport.core.messages import PREFIX_BYTES, peek_message

# A large message is written one chunk at a time, as the output buffer drains. Small messages can
# overtake these chunks, and block only if the peer is far behind.
_CHUNK_BYTES: Final = 256 << 10
_SMALL_MESSAGE_BYTES: Final = 16 << 10
_BACKLOG_BYTES: Final = 1 << 20
_MESSAGES_PER_TURN: Final = 128  # a reader yields to the event loop after this many messages


class Call(Http2Stream, ABC):
    """A stream of messages in both directions. One task may read it while another writes."""

    __slots__ = ("_failure", "_messages_in_turn", "_reader", "_timer", "connection")

    connection: Connection[Any]

    def __init__(self) -> None:
        super().__init__()
        self._failure: BaseException | None = None
        self._reader: asyncio.Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._messages_in_turn = 0

    @abstractmethod
    def on_change(self) -> None:
        """Handle new headers, new data, or the end of the stream."""

    @abstractmethod
    def on_connection_lost(self, reason: str) -> None:
        """Handle the loss of the connection."""

    def _take_message(self) -> bytes | None:
        """Return the next message if it has arrived. Errors: MessageTooLarge, Unsupported."""
        message = peek_message(self.received)
        if message is not None:
            self.connection.http2.consume(self, PREFIX_BYTES + len(message))
            if self.connection.http2.output_bytes:
                self.connection.schedule_flush()
        return message

    async def _read_message(self) -> bytes | None:
        """Return the next message, or None at EOF. Errors are raised after buffered messages."""
        self._messages_in_turn += 1
        if self._messages_in_turn > _MESSAGES_PER_TURN:
            self._messages_in_turn = 0
            await asyncio.sleep(0)
        while (message := self._take_message()) is None:
            if self._failure is not None:
                raise self._failure
            if self.is_remote_closed:
                if self.received:
                    raise Internal("the stream ended within a message")
                return None
            self._messages_in_turn = 0
            self._reader = self.connection.loop.create_future()
            await self._reader
        return message

    def _try_write(self, data: bytes) -> bool:
        """Try to send a small encoded message without blocking; return whether it was sent."""
        http2 = self.connection.http2
        limit_bytes = min(http2.get_send_window(self), _SMALL_MESSAGE_BYTES)
        if len(data) > limit_bytes or self.connection.unsent_bytes >= _BACKLOG_BYTES:
            return False
        http2.send_data(self, data)
        self.connection.schedule_flush()
        return True

    async def _write_data(self, data: bytes, *, is_last: bool = False) -> None:
        """Send an encoded message, subject to flow control. Drop it if the call has ended."""
        connection, http2 = self.connection, self.connection.http2
        backlog_bytes = _BACKLOG_BYTES if len(data) <= _SMALL_MESSAGE_BYTES else _CHUNK_BYTES
        start = 0
        while start < len(data) and self.id in http2.streams:
            size_bytes = min(http2.get_send_window(self), _CHUNK_BYTES)
            if size_bytes <= 0 or connection.unsent_bytes >= backlog_bytes:
                await connection.wait_writable()
                continue
            chunk, start = data[start : start + size_bytes], start + size_bytes
            http2.send_data(self, chunk, is_last=is_last and start >= len(data))
            connection.schedule_flush()

    def _wake_reader(self) -> None:
        reader, self._reader = self._reader, None
        if reader is not None and not reader.done():
            reader.set_result(None)

    def _end(self, failure: BaseException | None) -> None:
        """Cancel the deadline timer, and wake the tasks that are waiting on the call."""
        self._failure = failure
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._wake_reader()
        self.connection.wake_writers()
