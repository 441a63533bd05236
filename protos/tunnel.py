"""Multiplex byte streams over one `Tunnel.Connect` gRPC call, between a manager and a node.

As in SSH, each direction of a stream has a flow-control window: the sender waits while that many
bytes are unread. Both sides can therefore always read from the call, a stalled stream blocks no
other stream, and each stream's memory is bounded.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterable
from contextlib import suppress
from itertools import count

from protos.skep.v1.control_pb2 import Header
from protos.skep.v1.tunnel_pb2 import Frame, Packet, RequestHead, ResponseHead
from protos.tunnel_pacing import Pacer
from skep.api.errors import InvalidArgument, Unavailable
from skep.process.notifier import Notifier

WINDOW_BYTES = 2 << 20
# gRPC has a high overhead per message, so packets are large. This size limits both a packet and a
# frame's data. Even with one request body added, a packet thus stays within gRPC's message limit.
_PACKET_BYTES = 1 << 20
_MIN_CREDIT_BYTES = WINDOW_BYTES // 4


class StreamBroken(Unavailable):
    """The stream ended before its data was complete."""

    def __init__(self) -> None:
        super().__init__("the stream ended before it was complete")


class TunnelProtocolError(InvalidArgument):
    """The peer sent a frame that the protocol forbids."""


class TunnelStream:
    """A byte stream with half-close and backpressure. Implements `Duplex`."""

    def __init__(self, multiplexer: Multiplexer, stream_id: int) -> None:
        self.id = stream_id
        # Set when either side has closed the stream, or the tunnel has ended.
        self.ended = asyncio.Event()
        # Whether the tunnel ended while the stream was open.
        self.is_cut = False
        self._multiplexer = multiplexer
        self._changed = Notifier()
        self._response: ResponseHead | None = None
        self._received: deque[bytes] = deque()
        self._partial_write: list[bytes] = []
        self._has_eof = False
        self._unread_bytes = 0
        self._unreported_bytes = 0  # read, but not yet returned to the peer as credit
        self._credit_bytes = WINDOW_BYTES
        self._unsent_head: RequestHead | ResponseHead | None = None
        self._unsent: deque[bytes] = deque()
        self._is_eof_written = False

    def write_head(self, head: RequestHead | ResponseHead) -> None:
        """Send the request or response head, which precedes all data."""
        self._unsent_head = head
        self._schedule()

    async def read_response(self) -> ResponseHead:
        """Wait for the head of the response. Errors: StreamBroken."""
        await self._changed.wait_for(lambda: self._response is not None or self.ended.is_set())
        if self._response is None:
            raise StreamBroken
        return self._response

    async def read(self, limit: int = WINDOW_BYTES) -> bytes:
        """Return the next bytes, at most `limit`; b"" at the end. Errors: StreamBroken."""
        while not self._received:
            if self._has_eof:
                return b""
            if self.ended.is_set():
                raise StreamBroken
            await self._changed.wait()
        data = self._received.popleft()
        if len(data) > limit:
            self._received.appendleft(data[limit:])
            data = data[:limit]
        self._unread_bytes -= len(data)
        self._unreported_bytes += len(data)
        if self._unreported_bytes >= _MIN_CREDIT_BYTES:
            self._schedule()
        return data

    async def write(self, data: bytes) -> None:
        """Send data, waiting while the window is full. Errors: ConnectionResetError."""
        for start in range(0, len(data), _PACKET_BYTES):
            await self._changed.wait_for(lambda: self._credit_bytes > 0 or self.ended.is_set())
            if self.ended.is_set():
                raise ConnectionResetError("the stream is closed")
            # A chunk may exceed the credit, so that the frames of Docker's streams are not split.
            chunk = data[start : start + _PACKET_BYTES]
            self._credit_bytes -= len(chunk)
            self._unsent.append(chunk)
            self._schedule()

    async def flush(self) -> None:
        """Do nothing: written data is sent even after `close`."""

    def write_eof(self) -> None:
        """Mark the written data as complete; the peer may still send."""
        if not self.ended.is_set():
            self._is_eof_written = True
            self._schedule()

    async def closed(self) -> None:
        """Wait until the stream has ended; a half-close does not count."""
        await self.ended.wait()

    def close(self) -> None:
        """End the stream. Without an earlier `write_eof`, the peer's read fails. Idempotent."""
        self._schedule()
        self._end()

    # Methods for the multiplexer.

    def apply_frame(self, frame: Frame) -> None:
        """Apply a received frame. Errors: TunnelProtocolError."""
        if frame.HasField("response"):
            self._response = frame.response
        if data := frame.data:
            self._partial_write.append(data)
            if not frame.is_partial:
                self._received.append(b"".join(self._partial_write))
                self._partial_write.clear()
            self._unread_bytes += len(data)
            if self._unread_bytes > WINDOW_BYTES + _PACKET_BYTES:
                raise TunnelProtocolError("the peer exceeded the window of a stream")
        self._credit_bytes = min(self._credit_bytes + frame.credit_bytes, WINDOW_BYTES)
        self._has_eof |= frame.eof
        if frame.close:
            self._unsent.clear()
            self._end()
        self._changed.notify()

    def fill_frame(self, frame: Frame, limit_bytes: int) -> int:
        """Move unsent output into a frame; return its size. The limit does not apply to heads."""
        frame.stream_id = self.id
        head, self._unsent_head = self._unsent_head, None
        if isinstance(head, RequestHead):
            frame.request.CopyFrom(head)
        elif head is not None:
            frame.response.CopyFrom(head)
        data, frame.is_partial = self._take_unsent(limit_bytes)
        frame.data = data
        frame.credit_bytes, self._unreported_bytes = self._unreported_bytes, 0
        if self._unsent:
            self._multiplexer.schedule(self)
        else:
            frame.eof, frame.close = self._is_eof_written, self.ended.is_set()
        return len(data) + (0 if head is None else head.ByteSize())

    def abort(self) -> None:
        """End the stream because its tunnel has ended."""
        self.is_cut = True
        self._end()

    def _take_unsent(self, limit_bytes: int) -> tuple[bytes, bool]:
        """Dequeue the writes that fit, or part of the first write; return (data, is_partial)."""
        if self._unsent and len(first := self._unsent[0]) > limit_bytes:
            self._unsent[0] = first[limit_bytes:]
            return first[:limit_bytes], True
        writes = []
        while self._unsent and len(self._unsent[0]) <= limit_bytes:
            writes.append(self._unsent.popleft())
            limit_bytes -= len(writes[-1])
        return b"".join(writes), False

    def _schedule(self) -> None:
        if not self.ended.is_set():
            self._multiplexer.schedule(self)

    def _end(self) -> None:
        self.ended.set()
        self._changed.notify()
        self._multiplexer.remove(self)


class Multiplexer:
    """One end of a tunnel. Run `receive` and `send` together.

    on_request: called for each stream the peer opens; None on a manager, as nodes never open any.
    """

    def __init__(
        self, on_request: Callable[[TunnelStream, RequestHead], None] | None = None
    ) -> None:
        self.is_closed = False
        self._on_request = on_request
        self._ids = count(1)
        self._streams: dict[int, TunnelStream] = {}
        self._scheduled: dict[TunnelStream, None] = {}  # an ordered set
        self._pacer = Pacer()
        self._unsent_acks = 0
        self._changed = Notifier()

    def __len__(self) -> int:
        """Return the number of open streams."""
        return len(self._streams)

    def open(self, request: RequestHead) -> TunnelStream:
        """Open a stream, which the caller must close."""
        stream = self._add(next(self._ids))
        stream.write_head(request)
        if self.is_closed:
            stream.abort()
        return stream

    async def receive(self, packets: AsyncIterable[Packet]) -> None:
        """Deliver the peer's packets, and then close the tunnel. Errors: TunnelProtocolError."""
        try:
            async for packet in packets:
                for frame in packet.frames:
                    self._deliver(frame)
                if packet.wants_ack or packet.acks:
                    self._unsent_acks += packet.wants_ack
                    self._pacer.on_acks(packet.acks, time.monotonic())
                    self._changed.notify()
        finally:
            self.close()

    async def send(self, idle_timeout_s: float | None = None) -> AsyncIterator[Packet]:
        """Yield the packets for the peer, until the tunnel is closed.

        idle_timeout_s: close the tunnel when it has had no stream for this long.
        """
        while not self.is_closed:
            if self._unsent_acks or (self._scheduled and self._pacer.available_bytes > 0):
                yield self._build_packet()
            elif self._streams or self._scheduled:
                await self._changed.wait()
            else:
                with suppress(TimeoutError):
                    async with asyncio.timeout(idle_timeout_s):
                        await self._changed.wait()
                        continue
                if not self._streams and not self._scheduled:
                    self.close()

    def close(self) -> None:
        """End the tunnel, and abort its streams. Idempotent."""
        self.is_closed = True
        for stream in list(self._streams.values()):
            stream.abort()
        self._changed.notify()

    def schedule(self, stream: TunnelStream) -> None:
        """Schedule a frame of this stream for an upcoming packet, in round-robin order."""
        self._scheduled[stream] = None
        self._changed.notify()

    def remove(self, stream: TunnelStream) -> None:
        """Stop delivering frames to a stream that has ended."""
        self._streams.pop(stream.id, None)
        if not self._streams:
            self._changed.notify()

    def _add(self, stream_id: int) -> TunnelStream:
        stream = self._streams[stream_id] = TunnelStream(self, stream_id)
        return stream

    def _deliver(self, frame: Frame) -> None:
        if frame.HasField("request"):
            if self._on_request is None or frame.stream_id in self._streams:
                raise TunnelProtocolError("the peer may not open this stream")
            self._on_request(self._add(frame.stream_id), frame.request)
        if (stream := self._streams.get(frame.stream_id)) is not None:
            stream.apply_frame(frame)

    def _build_packet(self) -> Packet:
        packet = Packet(acks=self._unsent_acks)
        self._unsent_acks = 0
        limit_bytes, size_bytes = min(self._pacer.available_bytes, _PACKET_BYTES), 0
        for stream in list(self._scheduled):
            if size_bytes >= limit_bytes:
                break
            del self._scheduled[stream]
            size_bytes += stream.fill_frame(packet.frames.add(), limit_bytes)
        packet.wants_ack = self._pacer.on_send(size_bytes, time.monotonic())
        return packet


def headers_to_wire(headers: Iterable[tuple[bytes, bytes]]) -> list[Header]:
    """Convert ASGI's headers to messages."""
    return [
        Header(name=name.decode("latin-1").lower(), value=value.decode("latin-1"))
        for name, value in headers
    ]


def headers_from_wire(headers: Iterable[Header]) -> list[tuple[bytes, bytes]]:
    """Convert messages to ASGI's headers."""
    return [(header.name.encode("latin-1"), header.value.encode("latin-1")) for header in headers]
