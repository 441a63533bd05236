"""An HTTP/2 connection on h2, shared by the gRPC client and server: I/O and flow control."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Protocol

from h2 import events
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes, Settings

from skep.api.errors import SkepError, Unavailable
from skep.process.notifier import Notifier
from skep.process.tasks import cancel
from skep.transport.core.frames import MAX_31_BITS, PREFACE
from skep.transport.h2.call import WINDOW_BYTES, Call, Headers
from skep.transport.h2.limits import (
    FRAME_LIMIT_BYTES,
    HEADERS_LIMIT_BYTES,
    BoundedDecoder,
    FrameBatcher,
    PlainEncoder,
    ProtocolViolation,
    merge_data_frames,
)

CONNECTION_CLOSED = "the client closed the connection"
MAX_CALLS = 1000

_READ_BYTES = 256 << 10
_SEND_BUFFER_BYTES = 256 << 10  # once the buffer is this full, calls queue their own data
_UNSENT_LIMIT_BYTES = 16 << 20
_PENDING_LIMIT_BYTES = 32 << 20
_GOAWAY_TIMEOUT_S = 1.0
_SETTINGS = {
    SettingCodes.ENABLE_PUSH: 0,
    SettingCodes.MAX_CONCURRENT_STREAMS: MAX_CALLS,
    SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES,
    SettingCodes.MAX_FRAME_SIZE: FRAME_LIMIT_BYTES,
}


class PeerClosed(Unavailable):
    """The peer closed the connection, or reset the stream, before the call had a status."""


class ByteTransport(Protocol):
    """The underlying byte stream of a connection: a socket, or a tunnel through a gRPC call."""

    async def read(self, limit: int = 65536) -> bytes:
        """Read up to approximately `limit` bytes; return b"" at EOF."""

    async def write(self, data: bytes) -> None:
        """Send data, waiting while the peer is slow. Errors: ConnectionError."""


class Http2Connection(ABC):
    """Multiplexes calls over a transport. All calls fail when `serve` returns."""

    def __init__(self, transport: ByteTransport, *, is_client: bool) -> None:
        self._transport = transport
        self._h2 = _start_h2(is_client=is_client)
        self._batcher = FrameBatcher(0 if is_client else len(PREFACE))
        self._calls: dict[int, Call] = {}
        self._blocked_calls: dict[int, Call] = {}  # blocked by flow control or a full buffer
        self._is_closed = False
        self._capacity_changed = Notifier()
        self._unsent = bytearray()
        self._has_unsent = asyncio.Event()
        self.received_bytes = 0
        self._refill_connection_window()

    async def serve(self) -> None:
        """Exchange frames until the peer disconnects or violates the protocol."""
        writer = asyncio.create_task(self._write_loop(), name="http2:write")
        error: SkepError = PeerClosed(CONNECTION_CLOSED)
        try:
            with suppress(ConnectionError):
                await self._read_loop()
        except ProtocolError as cause:
            reason = str(cause)[:200]
            error = Unavailable(f"HTTP/2 protocol error: {reason}")
            self._h2.clear_outbound_data_buffer()  # h2's own GOAWAY gives no reason
            # h2 drops the more precise code that its frame parser gives some errors.
            code = getattr(cause.__cause__, "error_code", None) or cause.error_code
            with self._sending():
                self._h2.close_connection(code, reason.encode(errors="replace"))
            self._end_all_calls(error)
            await asyncio.wait([writer], timeout=_GOAWAY_TIMEOUT_S)
        finally:
            self._end_all_calls(error)
            await cancel(writer)

    def flush(self, call: Call) -> None:
        """Send as much of a call's queued data as flow control allows.

        Once the queue is empty, a pending `call.end_stream` callback is run.
        """
        unsent = call.unsent
        with self._sending():
            budget = _SEND_BUFFER_BYTES - len(self._unsent)
            while unsent and budget > 0:
                window = self._h2.local_flow_control_window(call.stream_id)
                size = min(len(unsent), window, self._h2.max_outbound_frame_size)
                if size <= 0:
                    break
                self._h2.send_data(call.stream_id, bytes(unsent[:size]))
                del unsent[:size]
                budget -= size
        if unsent:
            self._blocked_calls[call.stream_id] = call
        elif call.end_stream is not None:
            end_stream, call.end_stream = call.end_stream, None
            end_stream()

    def update_window(self, stream_id: int, size: int) -> None:
        """Let the peer send `size` more bytes on a stream."""
        with self._sending():
            if stream_id in self._h2.streams:
                self._h2.increment_flow_control_window(size, stream_id)

    @abstractmethod
    def finish(self, call: Call) -> None:
        """Half-close a call's stream once its queued messages are sent."""

    @abstractmethod
    def _on_headers(self, stream_id: int, headers: Headers, *, is_last: bool) -> None:
        """Handle a header block; `is_last` is true if the block ends the stream."""

    @abstractmethod
    def _on_stream_ended(self, call: Call) -> None:
        """Handle END_STREAM from the peer."""

    @abstractmethod
    def _on_goaway(self, last_stream_id: int) -> None:
        """Handle a GOAWAY: the peer ignores this side's streams above `last_stream_id`."""

    @contextmanager
    def _sending(self) -> Iterator[None]:
        """Queue the frames that h2 emits in the `with` block, ignoring closed-stream errors.

        h2 may already have processed a RST_STREAM whose event is still pending in the current
        batch. That event ends the call.
        """
        with suppress(ProtocolError):
            yield
        self._queue_output()

    def _queue_output(self) -> None:
        if data := self._h2.data_to_send():
            self._unsent += data
            self._has_unsent.set()

    def _reset(self, stream_id: int, error_code: ErrorCodes) -> None:
        with self._sending():
            self._h2.reset_stream(stream_id, error_code)

    async def _read_loop(self) -> None:
        while data := await self._transport.read(_READ_BYTES):
            self.received_bytes += len(data)
            for batch in self._batcher.feed(data, self._calls):
                if isinstance(batch, int):
                    self._on_goaway(batch)
                else:
                    self._receive_batch(batch)
                await asyncio.sleep(0)  # `read` does not yield while data is available

    async def _write_loop(self) -> None:
        with suppress(ConnectionError):  # the read loop reports the disconnect
            while await self._has_unsent.wait():
                self._has_unsent.clear()
                unsent, self._unsent = bytes(self._unsent), bytearray()
                await self._transport.write(unsent)
                if self._is_closed and not self._unsent:
                    return
                self._flush_calls()

    def _receive_batch(self, batch: bytes) -> None:
        """Pass a batch of frames to h2 and handle its events. Errors: ProtocolError."""
        batch_events = self._h2.receive_data(merge_data_frames(batch))
        for event in batch_events:
            self._handle_event(event)
        self._refill_connection_window()
        if len(self._unsent) > _UNSENT_LIMIT_BYTES:
            raise ProtocolViolation(
                "the peer does not read responses", ErrorCodes.ENHANCE_YOUR_CALM
            )
        if any(isinstance(event, events.DataReceived) for event in batch_events):
            self._check_pending_bytes()

    def _handle_event(self, event: events.Event) -> None:
        match event:
            case events.DataReceived():
                self._on_data(event)
            case events.RequestReceived() | events.ResponseReceived() | events.TrailersReceived():
                headers = [(_decode(name), _decode(value)) for name, value in event.headers]
                self._on_headers(event.stream_id, headers, is_last=event.stream_ended is not None)
            case events.StreamEnded() if call := self._calls.get(event.stream_id):
                self._on_stream_ended(call)
            case events.StreamReset():
                self._end_call(event.stream_id, PeerClosed("the client closed the stream"))
            case events.WindowUpdated(stream_id=0):
                self._flush_calls()
            case events.WindowUpdated() if call := self._calls.get(event.stream_id):
                self.flush(call)
                call.wake()
            case events.RemoteSettingsChanged():
                self._capacity_changed.notify()  # the limit on concurrent streams may have risen
                self._flush_calls()

    def _on_data(self, event: events.DataReceived) -> None:
        if call := self._calls.get(event.stream_id):
            if padding := event.flow_controlled_length - len(event.data):
                self.update_window(call.stream_id, padding)
            if event.data:
                call.feed(event.data)

    def _refill_connection_window(self) -> None:
        """Keep the connection window large enough that only the stream windows limit the peer."""
        window = self._h2.inbound_flow_control_window
        if window < MAX_31_BITS // 2:
            self._h2.increment_flow_control_window(MAX_31_BITS - window)
        self._queue_output()

    def _check_pending_bytes(self) -> None:
        """Limit the memory that incomplete messages use. Errors: ProtocolViolation."""
        if sum(call.pending_bytes for call in self._calls.values()) > _PENDING_LIMIT_BYTES:
            raise ProtocolViolation(
                f"more than {_PENDING_LIMIT_BYTES >> 20} MiB of incomplete messages",
                ErrorCodes.ENHANCE_YOUR_CALM,
            )

    def _flush_calls(self) -> None:
        blocked_calls, self._blocked_calls = self._blocked_calls, {}
        for call in blocked_calls.values():
            if not call.is_ended:
                self.flush(call)
                call.wake()

    def _end_call(self, stream_id: int, error: SkepError | None) -> None:
        self._blocked_calls.pop(stream_id, None)
        if call := self._calls.pop(stream_id, None):
            call.end(error)
            self._capacity_changed.notify()

    def _end_all_calls(self, error: SkepError) -> None:
        self._is_closed = True
        for call in self._calls.values():
            call.end(error)
        self._calls.clear()
        self._capacity_changed.notify()


def _start_h2(*, is_client: bool) -> H2Connection:
    """Return an h2 connection that has queued its preface and settings."""
    # Do not validate or normalize headers: BuildKit clients put arbitrary paths into metadata.
    config = H2Configuration(
        client_side=is_client,
        validate_inbound_headers=False,
        validate_outbound_headers=False,
        normalize_inbound_headers=False,
        normalize_outbound_headers=False,
    )
    h2 = H2Connection(config)
    h2.encoder, h2.decoder = PlainEncoder(), BoundedDecoder(HEADERS_LIMIT_BYTES)
    h2.max_inbound_frame_size = FRAME_LIMIT_BYTES
    h2.local_settings = Settings(is_client, _SETTINGS)
    h2.initiate_connection()
    # Advertise MAX_CALLS, but give h2 a higher limit: at its limit, h2 closes the whole connection,
    # whereas `GrpcServer` refuses only the excess streams.
    limit = {SettingCodes.MAX_CONCURRENT_STREAMS: 2 * MAX_CALLS}
    h2.local_settings = Settings(is_client, _SETTINGS | limit)
    return h2


def _decode(text: str | bytes) -> str:
    return text if isinstance(text, str) else text.decode(errors="replace")
