"""One side of an HTTP/2 connection, limited to what gRPC needs: no server push or priorities.

    open ── END_STREAM received ──▶ remote closed ── END_STREAM sent ─────▶ removed
      ├──── END_STREAM sent ──────▶ local closed ─── END_STREAM received ─▶ removed
      └──── RST_STREAM sent or received, in any state ────────────────────▶ removed

Source:  RFC 9113.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, Generic, TypeVar

from skep.transport.core import frames
from skep.transport.core.frame_reader import FrameReader
from skep.transport.core.frames import (
    ACK,
    END_HEADERS,
    END_STREAM,
    FRAME_LIMIT_BYTES,
    MAX_31_BITS,
    ErrorCode,
    Http2Error,
    Setting,
    pack_frame_header,
)
from skep.transport.core.header_blocks import (
    EMPTY_TABLE_UPDATE,
    HEADERS_LIMIT_BYTES,
    BlockDecoder,
    Headers,
)

MAX_STREAMS: Final = 4096
# A stream window is refilled in steps, as the application consumes whole messages. The window
# therefore has to hold the largest message in addition to one step.
STREAM_WINDOW_BYTES: Final = 6 << 20
_WINDOW_STEP_BYTES: Final = 1 << 20
# The connection window is refilled as data arrives: if it waited for the application too, several
# incomplete messages could block each other. Instead, the total unread data is capped.
_CONNECTION_WINDOW_BYTES: Final = 16 << 20
UNREAD_LIMIT_BYTES: Final = 64 << 20

_SETTINGS: Final = frames.pack_settings(
    {
        Setting.HEADER_TABLE_SIZE: 0,
        Setting.ENABLE_PUSH: 0,
        Setting.MAX_CONCURRENT_STREAMS: MAX_STREAMS,
        Setting.INITIAL_WINDOW_SIZE: STREAM_WINDOW_BYTES,
        Setting.MAX_HEADER_LIST_SIZE: HEADERS_LIMIT_BYTES,
        Setting.MAY_STALL: 1,
    }
)
_PING_BYTES: Final = 8


class Http2Stream:
    """The state of a stream. The application subclasses it, and reads `received`."""

    __slots__ = (
        "consumed_bytes",
        "headers",
        "id",
        "is_local_closed",
        "is_remote_closed",
        "received",
        "reset_code",
        "send_credit_bytes",
        "trailers",
    )

    def __init__(self) -> None:
        self.id = 0
        self.headers: Headers | None = None
        self.trailers: Headers | None = None
        self.received = bytearray()
        self.is_local_closed = self.is_remote_closed = False
        self.reset_code: int | None = None
        self.consumed_bytes = 0  # not yet returned to the peer's window
        self.send_credit_bytes = 0  # relative to the peer's initial window, which may change


StreamT = TypeVar("StreamT", bound=Http2Stream)


class Http2Connection(Generic[StreamT]):
    """Applies received frames to stream state, and encodes the application's output as frames.

    accept_stream:  creates each stream that the peer opens; None makes this side the client.
    """

    __slots__ = (
        "_accept_stream",
        "_block_prefix",
        "_changed",
        "_decoder",
        "_last_stream_id",
        "_output",
        "_peer_max_streams",
        "_peer_window_bytes",
        "_reader",
        "_received_bytes",
        "_send_window_bytes",
        "_unread_bytes",
        "has_settings",
        "is_going_away",
        "may_peer_stall",
        "streams",
    )

    def __init__(self, accept_stream: Callable[[], StreamT] | None = None) -> None:
        self.streams: dict[int, StreamT] = {}
        self.has_settings = self.is_going_away = self.may_peer_stall = False
        self._accept_stream = accept_stream
        self._reader = FrameReader(is_server=accept_stream is not None)
        self._output = bytearray(b"" if accept_stream else frames.PREFACE)
        self._decoder = BlockDecoder()
        self._block_prefix = EMPTY_TABLE_UPDATE
        self._changed: dict[StreamT, None] = {}  # an ordered set
        self._last_stream_id = self._received_bytes = self._unread_bytes = 0
        self._peer_max_streams = MAX_STREAMS
        self._peer_window_bytes = self._send_window_bytes = frames.DEFAULT_WINDOW_BYTES
        self._send_frame(frames.SETTINGS, 0, 0, _SETTINGS)
        self._send_window_update(0, _CONNECTION_WINDOW_BYTES - frames.DEFAULT_WINDOW_BYTES)

    @property
    def output_bytes(self) -> int:
        """The number of bytes waiting for `take_output`."""
        return len(self._output)

    def take_output(self) -> bytearray:
        """Remove and return the bytes to send to the peer."""
        output, self._output = self._output, bytearray()
        return output

    def receive(self, data: bytes, now_s: float) -> Iterable[StreamT]:
        """Process bytes from the peer; return the streams that changed. Errors: Http2Error."""
        for frame in self._reader.read(data, now_s):
            self._on_frame(*frame)
        return self.take_changed()

    def take_changed(self) -> Iterable[StreamT]:
        """Return and clear the changed streams. Call this directly if `receive` raised an error."""
        changed, self._changed = self._changed, {}
        return changed

    def may_open_stream(self) -> bool:
        """Return whether the server accepts another stream."""
        return not self.is_going_away and len(self.streams) < self._peer_max_streams

    def open_stream(self, stream: StreamT, block: bytes) -> None:
        """Give a client's stream its id, and send its headers."""
        stream.id = self._last_stream_id = (self._last_stream_id + 1) | 1
        self.is_going_away = stream.id == MAX_31_BITS
        self.streams[stream.id] = stream
        self.send_headers(stream, block)

    def send_headers(self, stream: StreamT, block: bytes, *, is_last: bool = False) -> None:
        """Send a header block, which must fit into one frame."""
        block, self._block_prefix = self._block_prefix + block, b""
        flags = END_HEADERS | END_STREAM if is_last else END_HEADERS
        self._send_frame(frames.HEADERS, flags, stream.id, block)
        if is_last:
            self._close_local(stream)

    def get_send_window(self, stream: StreamT) -> int:
        """Return how many bytes of data the peer accepts on a stream; it may be negative."""
        return min(self._send_window_bytes, self._peer_window_bytes + stream.send_credit_bytes)

    def send_data(self, stream: StreamT, data: bytes, *, is_last: bool = False) -> None:
        """Send data, which must fit into the stream's window."""
        self._send_window_bytes -= len(data)
        stream.send_credit_bytes -= len(data)
        start = 0
        while len(data) - start > FRAME_LIMIT_BYTES:
            self._send_frame(frames.DATA, 0, stream.id, data[start : start + FRAME_LIMIT_BYTES])
            start += FRAME_LIMIT_BYTES
        self._send_frame(frames.DATA, END_STREAM if is_last else 0, stream.id, data[start:])
        if is_last:
            self._close_local(stream)

    def consume(self, stream: StreamT, size_bytes: int) -> None:
        """Drop the first bytes of a stream's received data, so that the peer may send more."""
        del stream.received[:size_bytes]
        if stream.id in self.streams:
            self._unread_bytes -= size_bytes
            self._return_window(stream, size_bytes)

    def reset(self, stream: StreamT, code: ErrorCode) -> None:
        """End a stream in both directions, unless it has ended."""
        if stream.id in self.streams:
            self._send_frame(frames.RST_STREAM, 0, stream.id, code.to_bytes(4))
            stream.reset_code = code
            self._remove(stream)

    def ping(self) -> None:
        """Send a PING frame."""
        self._send_frame(frames.PING, 0, 0, bytes(_PING_BYTES))

    def go_away(self, code: ErrorCode = ErrorCode.NO_ERROR, reason: str = "") -> None:
        """Announce the end of the connection, and refuse further streams."""
        self.is_going_away = True
        last_id = self._last_stream_id if self._accept_stream else 0
        payload = last_id.to_bytes(4) + code.to_bytes(4) + reason.encode()
        self._send_frame(frames.GOAWAY, 0, 0, payload)

    def close(self) -> Iterable[StreamT]:
        """Drop all references to the application, and return the streams that were open."""
        streams, self.streams, self._accept_stream = self.streams, {}, None
        return streams.values()

    def _on_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        if not self.has_settings and kind != frames.SETTINGS:
            raise Http2Error("the first frame is not SETTINGS")
        if kind == frames.DATA:
            self._on_data(flags, stream_id, payload)
        elif kind == frames.HEADERS:
            self._on_headers(flags, stream_id, payload)
        elif kind == frames.WINDOW_UPDATE:
            self._on_window_update(stream_id, frames.parse_integer(payload))
        else:
            self._reader.count_overhead()
            self._on_control_frame(kind, flags, stream_id, payload)

    def _on_control_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        match kind:
            case frames.PING if not stream_id and len(payload) == _PING_BYTES:
                if not flags & ACK:
                    self._send_frame(frames.PING, ACK, 0, payload)
            case frames.SETTINGS if not stream_id:
                if not flags & ACK:
                    self._on_settings(frames.parse_settings(payload))
            case frames.RST_STREAM:
                code = frames.parse_integer(payload)
                if stream := self._find_stream(stream_id):
                    self._on_reset(stream, code)
            case frames.GOAWAY if not stream_id and len(payload) >= 8:
                self._on_go_away(frames.parse_integer(payload[:4]))
            case _ if kind != frames.PRIORITY and kind <= frames.CONTINUATION:
                raise Http2Error(f"a frame of type {kind} is malformed or unexpected")

    def _on_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        data = frames.strip_padding(payload) if flags & frames.PADDED else payload
        if not data and not flags & END_STREAM:
            self._reader.count_overhead()
        self._received_bytes += len(payload)
        if self._received_bytes >= _WINDOW_STEP_BYTES:
            self._send_window_update(0, self._received_bytes)
            self._received_bytes = 0
        if (stream := self._find_stream(stream_id)) is None:
            return
        self._changed[stream] = None
        if stream.is_remote_closed or stream.headers is None:
            self.reset(stream, ErrorCode.STREAM_CLOSED)
        elif len(stream.received) + stream.consumed_bytes + len(payload) > STREAM_WINDOW_BYTES:
            self.reset(stream, ErrorCode.FLOW_CONTROL_ERROR)
        elif self._unread_bytes + len(data) > UNREAD_LIMIT_BYTES:
            self.reset(stream, ErrorCode.ENHANCE_YOUR_CALM)
        else:
            stream.received += data
            self._unread_bytes += len(data)
            if flags & END_STREAM:
                self._close_remote(stream)
            elif flags & frames.PADDED:
                self._return_window(stream, len(payload) - len(data))

    def _on_headers(self, flags: int, stream_id: int, block: bytes) -> None:
        # Decode even if the stream has ended, because the block may update the HPACK table.
        headers = self._decoder.decode(block)
        if self._accept_stream and stream_id > self._last_stream_id and stream_id % 2:
            stream = self._on_new_stream(stream_id, self._accept_stream)
        else:
            stream = self._find_stream(stream_id)
        if stream is None:
            self._reader.count_overhead()
            return
        self._changed[stream] = None
        if stream.headers is None:
            stream.headers = headers
        elif flags & END_STREAM and not stream.is_remote_closed:
            stream.trailers = headers
        else:
            self.reset(stream, ErrorCode.PROTOCOL_ERROR)
            return
        if flags & END_STREAM:
            self._close_remote(stream)

    def _on_new_stream(self, stream_id: int, accept: Callable[[], StreamT]) -> StreamT | None:
        self._last_stream_id = stream_id
        if self.is_going_away or len(self.streams) >= MAX_STREAMS:
            self._send_frame(frames.RST_STREAM, 0, stream_id, ErrorCode.REFUSED_STREAM.to_bytes(4))
            return None
        stream = self.streams[stream_id] = accept()
        stream.id = stream_id
        return stream

    def _on_window_update(self, stream_id: int, size_bytes: int) -> None:
        if not size_bytes:
            raise Http2Error("a window update is empty")
        if not stream_id:
            window_bytes = self._send_window_bytes = self._send_window_bytes + size_bytes
        elif stream := self._find_stream(stream_id):
            stream.send_credit_bytes += size_bytes
            window_bytes = self._peer_window_bytes + stream.send_credit_bytes
        else:
            return
        if window_bytes > MAX_31_BITS:
            raise Http2Error("a window is too large", ErrorCode.FLOW_CONTROL_ERROR)

    def _on_settings(self, settings: dict[int, int]) -> None:
        self._peer_window_bytes = settings.get(Setting.INITIAL_WINDOW_SIZE, self._peer_window_bytes)
        if self._peer_window_bytes > MAX_31_BITS:
            raise Http2Error("the initial window is too large", ErrorCode.FLOW_CONTROL_ERROR)
        self._peer_max_streams = settings.get(
            Setting.MAX_CONCURRENT_STREAMS, self._peer_max_streams
        )
        self.may_peer_stall |= Setting.MAY_STALL in settings
        self.has_settings = True
        self._send_frame(frames.SETTINGS, ACK, 0, b"")

    def _on_go_away(self, last_stream_id: int) -> None:
        self.is_going_away = True
        if self._accept_stream is None:
            refused = [stream for stream in self.streams.values() if stream.id > last_stream_id]
            for stream in refused:
                self._on_reset(stream, ErrorCode.REFUSED_STREAM)

    def _on_reset(self, stream: StreamT, code: int) -> None:
        stream.reset_code = code
        self._changed[stream] = None
        self._remove(stream)

    def _find_stream(self, stream_id: int) -> StreamT | None:
        """Return a stream, or None if it is closed; its frames may still be in flight."""
        if stream_id > self._last_stream_id or not stream_id % 2:
            raise Http2Error(f"stream {stream_id} was never opened")
        return self.streams.get(stream_id)

    def _return_window(self, stream: StreamT, size_bytes: int) -> None:
        stream.consumed_bytes += size_bytes
        if stream.consumed_bytes >= _WINDOW_STEP_BYTES and not stream.is_remote_closed:
            self._send_window_update(stream.id, stream.consumed_bytes)
            stream.consumed_bytes = 0

    def _close_local(self, stream: StreamT) -> None:
        stream.is_local_closed = True
        if stream.is_remote_closed:
            self._remove(stream)

    def _close_remote(self, stream: StreamT) -> None:
        stream.is_remote_closed = True
        if stream.is_local_closed:
            self._remove(stream)

    def _remove(self, stream: StreamT) -> None:
        del self.streams[stream.id]
        self._unread_bytes -= len(stream.received)

    def _send_window_update(self, stream_id: int, size_bytes: int) -> None:
        self._send_frame(frames.WINDOW_UPDATE, 0, stream_id, size_bytes.to_bytes(4))

    def _send_frame(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        self._output += pack_frame_header(kind, flags, stream_id, len(payload))
        self._output += payload
