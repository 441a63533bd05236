"""Split a connection's input into requests, within limits on memory and time.

uvicorn treats all input as HTTP, so it is fed only the current request's head and body, after
`RequestParser` has accepted them. Later bytes are buffered. They become the next request once the
response is complete, or the start of the raw stream if the connection is hijacked. The `Upgrade`
header is removed before parsing, so that the body of an upgrade request is read like any other. The
trailers of a chunked body are discarded.
"""

from __future__ import annotations

import asyncio
import re
from enum import Enum, auto
from typing import Any, cast

from msgspec import Struct
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from skep.api.http.chunks import ChunkScanner
from skep.api.http.hangup import HangupWatch
from skep.api.http.hijack import CONNECTION_EXTENSION
from skep.api.http.peers import take_bearer_token
from skep.api.http.raw_stream import RawStream
from skep.api.http.request_parser import RequestParser
from skep.api.http.unix_peers import is_unix_peer
from skep.api.http.uvicorn_connection import Uvicorn, UvicornTransport

HEAD_LIMIT_BYTES = 64 << 10
READ_AHEAD_LIMIT_BYTES = 256 << 10
# The maximum amount of a request body to drain after the response has been sent.
DRAIN_LIMIT_BYTES = 1 << 20
# How much input is discarded on a closing connection. A client that reads the response stops
# sending well before this limit.
DISCARD_LIMIT_BYTES = 32 << 20
HEAD_TIMEOUT_S = 300.0
# Deliberately long: closing an idle connection just as the client reuses it makes a request fail.
KEEP_ALIVE_S = 3600

# Clients write tar archives in chunks of 512 bytes to 32 KiB, so batch them for the application.
_BODY_BATCH_BYTES = 128 << 10
_BODY_BATCH_DELAY_S = 0.002
_END_OF_HEAD = b"\r\n\r\n"
_BAD_REQUEST = "400 Bad Request"
_HEAD_TOO_LARGE = "431 Request Header Fields Too Large"
# Since API 1.53, gRPC clients may open a connection directly with the HTTP/2 preface.
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\n"
_GRPC_UPGRADE_REQUEST = b"POST /grpc HTTP/1.1\r\nConnection: Upgrade\r\n\r\n"
_UPGRADE_HEADER = re.compile(rb"\r\nupgrade:[ \t]*([^\r\n]*)", re.IGNORECASE)
# Either header suffices: Docker looks only at `Upgrade`, and hand-written clients rely on that.
_UPGRADE_REQUEST = re.compile(rb"\r\n(?:upgrade:|connection:[^\r\n]*\bupgrade\b)", re.IGNORECASE)


def _with_host(head: bytes) -> bytes:
    """Add the `Host` header that uvicorn requires, and that hand-written clients omit."""
    return head if b"\r\nhost:" in head.lower() else head[:-2] + b"Host:\r\n\r\n"


class RequestPhase(Enum):
    """The parsing state of a connection's current request."""

    HEAD = auto()  # between requests, or in a request's head
    SIZED_BODY = auto()  # in a body with a Content-Length
    CHUNKED_BODY = auto()  # in a body with chunked transfer encoding
    READ_AHEAD = auto()  # the request is complete; input is buffered until the response ends


class ServerState(Struct, frozen=True):
    """State shared by a server and its connections. `connections` omits hijacked connections."""

    app: ASGIApp
    uvicorn: Uvicorn
    connections: set[FramingProtocol]


class FramingProtocol(asyncio.Protocol):
    """An HTTP/1.1 connection that serves one request at a time and supports half-close.

    site: the server-wide state. request_state: the initial `state` of each request's scope.
    """

    transport: asyncio.Transport
    _uvicorn_transport: UvicornTransport
    _chunks: ChunkScanner  # set for each chunked body
    _receive: Receive  # set for each request

    def __init__(self, site: ServerState, request_state: dict[str, Any]) -> None:
        self.disconnected = asyncio.Event()
        self.wants_upgrade = False
        self._site = site
        self._request_state = request_state
        self._loop = asyncio.get_running_loop()
        self._uvicorn: asyncio.Protocol | None = None  # None unless serving HTTP
        self._parser = RequestParser()
        self._phase = RequestPhase.HEAD
        self._partial_head = b""
        self._remaining_body_bytes = 0
        self._drained_bytes = 0
        self._framing_bytes = 0
        self._body_parts: list[bytes] = []
        self._batch_bytes = 0
        self._has_unread_body = False
        self._read_ahead = bytearray()
        self._eof = False
        self._is_first_request = True
        self._has_http2_preface = False
        self._is_responding = False
        self._is_last_request = False
        self._was_active = False
        self._is_input_held = False
        self._is_reading_paused = False
        self._is_writing_paused = False
        self._hangup_watch: HangupWatch | None = None
        self._body_timer: asyncio.TimerHandle | None = None
        self._head_timer: asyncio.TimerHandle | None = None
        self._idle_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Attach uvicorn, and start the timers for the first request head and the idle timeout."""
        self.transport = cast("asyncio.Transport", transport)  # uvloop's is duck-typed
        uvicorn = self._site.uvicorn
        self._uvicorn_transport = UvicornTransport(
            self.transport, uvicorn.header_lines, self._update_reading
        )
        self._uvicorn = uvicorn.create_protocol(self._serve)
        self._uvicorn.connection_made(self._uvicorn_transport)
        self._site.connections.add(self)
        self._head_timer = self._loop.call_later(HEAD_TIMEOUT_S, self.transport.abort)
        self._idle_timer = self._loop.call_later(KEEP_ALIVE_S, self._close_if_idle)

    def connection_lost(self, exc: Exception | None) -> None:
        """Wake the tasks that wait for a disconnect."""
        self.disconnected.set()
        self._stop_serving()

    def shutdown(self) -> None:
        """Close the connection after the current response."""
        self._is_last_request = True
        if not self._is_responding:
            self.transport.close()

    def data_received(self, data: bytes) -> None:
        """Pass the current request's bytes to uvicorn, and buffer the rest."""
        while data and self._uvicorn is not None and not self.transport.is_closing():
            match self._phase:
                case RequestPhase.HEAD:
                    data = self._consume_head(data)
                case RequestPhase.SIZED_BODY:
                    data = self._consume_sized(data)
                case RequestPhase.CHUNKED_BODY:
                    data = self._consume_chunked(data)
                case RequestPhase.READ_AHEAD:
                    self._read_ahead += data
                    self._update_reading()
                    return

    def eof_received(self) -> bool | None:
        """Keep the connection open if a response is still being sent to the client.

        Over TCP, a half-close is indistinguishable from a disconnect. As in Go, EOF is treated as a
        disconnect, unless the client requested an upgrade.
        """
        is_connected = self.wants_upgrade or is_unix_peer(self.transport)
        if self._phase is not RequestPhase.READ_AHEAD or not is_connected:
            return None
        self._eof = True
        self._hangup_watch = HangupWatch(self.transport, self.transport.abort)
        return True

    def pause_writing(self) -> None:
        """Apply backpressure: pause the response until the client reads more."""
        self._is_writing_paused = True
        if self._uvicorn is not None:
            self._uvicorn.pause_writing()

    def resume_writing(self) -> None:
        """Continue the response, or start a request that has waited for the client to read."""
        self._is_writing_paused = False
        if self._uvicorn is not None:
            self._uvicorn.resume_writing()
            self._read_next_request()

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Run the application for the request that uvicorn has just been given."""

        async def tracking_receive() -> Message:
            message = await receive()
            if message["type"] == "http.request":
                self._has_unread_body = False
            return message

        async def tracking_send(message: Message) -> None:
            if message["type"] == "http.response.start":
                if self._is_last_request:
                    headers = [*message.get("headers", ()), (b"connection", b"close")]
                    message = {**message, "headers": headers}
                await send(message)
                return
            await send(message)
            self._uvicorn_transport.flush()
            if not message.get("more_body"):
                self._finish_response()

        # Without the trailers, or an added `Host`.
        scope["headers"] = scope["headers"][: self._parser.header_count]
        scope["state"] |= self._request_state
        scope["extensions"] = {CONNECTION_EXTENSION: self}
        if self._parser.has_authorization:
            take_bearer_token(scope)
        self._receive = receive
        await self._site.app(scope, tracking_receive, tracking_send)

    def _consume_head(self, data: bytes) -> bytes:
        """Start a request once its head is complete; return the bytes after the head."""
        buffered, self._partial_head = self._partial_head + data, b""
        end = buffered.find(_END_OF_HEAD)
        if (len(buffered) if end < 0 else end) > HEAD_LIMIT_BYTES:
            self._reject(_HEAD_TOO_LARGE)
            return b""
        if end < 0:
            self._partial_head = buffered
            if self._head_timer is None:
                self._head_timer = self._loop.call_later(HEAD_TIMEOUT_S, self.transport.abort)
            return b""
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None
        end += len(_END_OF_HEAD)
        self._start_request(buffered[:end])
        return buffered[end:]

    def _start_request(self, head: bytes) -> None:
        """Pass a valid head to uvicorn, and choose the next phase from its body framing."""
        if head == HTTP2_PREFACE and self._is_first_request:
            head, self._has_http2_preface = _GRPC_UPGRADE_REQUEST, True
        self._is_first_request = self.wants_upgrade = False
        if b"upgrade" in head.lower() and _UPGRADE_REQUEST.search(head):
            # After a refused upgrade, the remaining bytes were meant as raw data, and must not
            # become a request.
            self.wants_upgrade = self._is_last_request = True
            head = _UPGRADE_HEADER.sub(b"", head)
        parser = self._parser
        if not parser.feed_head(head):
            self._reject(_BAD_REQUEST)
            return
        if parser.is_complete:
            self._phase = RequestPhase.READ_AHEAD
        elif parser.is_chunked:
            self._phase, self._chunks = RequestPhase.CHUNKED_BODY, ChunkScanner()
        else:
            self._phase, self._remaining_body_bytes = RequestPhase.SIZED_BODY, parser.body_bytes
        self._drained_bytes = self._framing_bytes = 0
        self._has_unread_body = False
        self._is_responding = self._uvicorn_transport.is_head_pending = True
        assert self._uvicorn is not None
        self._uvicorn.data_received(_with_host(head))

    def _consume_sized(self, data: bytes) -> bytes:
        body = data[: self._remaining_body_bytes]
        self._remaining_body_bytes -= len(body)
        self._feed_body(body)
        return data[len(body) :]

    def _consume_chunked(self, data: bytes) -> bytes:
        """Feed the parser only up to a possible end of the body, and never any bytes after it."""
        body_end = self._chunks.find_end(data)
        self._feed_body(data[:body_end])
        return data[body_end:]

    def _feed_body(self, data: bytes) -> None:
        if not self._is_responding:
            self._drained_bytes += len(data)
            if self._drained_bytes > DRAIN_LIMIT_BYTES:
                self._close_gracefully()
                return
        payload_bytes = self._parser.feed_body(data)
        if payload_bytes is None:
            self._reject_body(_BAD_REQUEST)
            return
        self._body_parts.append(data)
        self._batch_bytes += payload_bytes
        self._framing_bytes = 0 if payload_bytes else self._framing_bytes + len(data)
        if self._parser.is_complete:
            self._deliver_body()
            self._phase = RequestPhase.READ_AHEAD
            self._read_next_request()
        elif self._framing_bytes > HEAD_LIMIT_BYTES:  # the parser buffers trailers without a limit
            self._reject_body(_HEAD_TOO_LARGE)
        elif self._batch_bytes >= _BODY_BATCH_BYTES:
            self._deliver_body()
        elif self._body_timer is None:
            self._body_timer = self._loop.call_later(_BODY_BATCH_DELAY_S, self._deliver_body)

    def _deliver_body(self) -> None:
        if self._body_timer is not None:
            self._body_timer.cancel()
        parts, self._body_parts = self._body_parts, []
        self._has_unread_body |= self._batch_bytes > 0
        self._batch_bytes, self._body_timer = 0, None
        if parts and self._uvicorn is not None:
            self._uvicorn.data_received(b"".join(parts))

    def _finish_response(self) -> None:
        self._is_responding, self._was_active = False, True
        if self._uvicorn is None:
            return
        if self._is_last_request:
            self.transport.close()
        self._read_next_request()

    def _read_next_request(self) -> None:
        """Process buffered input, unless its responses would pile up in the write buffer."""
        is_finished = self._phase is RequestPhase.READ_AHEAD and not self._is_responding
        if not is_finished or self._is_writing_paused or self.transport.is_closing():
            return
        self._phase = RequestPhase.HEAD
        if self._read_ahead:
            buffered, self._read_ahead = bytes(self._read_ahead), bytearray()
            self._update_reading()
            self.data_received(buffered)
        elif self._eof:
            self.transport.close()

    def _update_reading(self) -> None:
        """Pause reading while a buffer is full or `_hold_input` is in effect; otherwise resume."""
        must_pause = self._uvicorn is not None and (
            self._is_input_held
            or self._uvicorn_transport.is_paused
            or len(self._read_ahead) > READ_AHEAD_LIMIT_BYTES
        )
        if must_pause != self._is_reading_paused and not self.transport.is_closing():
            self._is_reading_paused = must_pause
            (self.transport.pause_reading if must_pause else self.transport.resume_reading)()

    def _hold_input(self, *, is_held: bool) -> None:
        self._is_input_held = is_held
        self._update_reading()

    def _close_if_idle(self) -> None:
        """Close the connection if it has served no request since the last call."""
        is_serving = self._is_responding or self._phase is RequestPhase.READ_AHEAD
        if self._was_active or is_serving or self._partial_head:
            self._was_active = False
            self._idle_timer = self._loop.call_later(KEEP_ALIVE_S, self._close_if_idle)
        else:
            self.transport.close()

    def _reject_body(self, status: str) -> None:
        """Reject an invalid body. If the response has started, just close the connection."""
        if self._uvicorn_transport.is_head_pending:
            self._reject(status)
        else:
            self._close_gracefully()

    def _reject(self, status: str) -> None:
        """Respond to invalid HTTP in plain text, and close the connection."""
        content = status.encode()
        self.transport.write(
            b"HTTP/1.1 " + content + b"\r\nContent-Type: text/plain; charset=utf-8\r\n"
            b"Connection: close\r\n\r\n" + content
        )
        self._close_gracefully()

    def _close_gracefully(self) -> None:
        """Close the connection, but let a client that is still sending read the response first."""
        stream = self._switch_to_raw_stream()
        if self._eof:
            stream.eof_received()
        stream.close(DISCARD_LIMIT_BYTES)

    def _switch_to_raw_stream(self) -> RawStream:
        self._stop_serving()
        self._update_reading()
        stream = RawStream(self.transport, self.disconnected)
        self.transport.set_protocol(stream)
        return stream

    def _stop_serving(self) -> None:
        """Stop serving HTTP: detach uvicorn, close the hangup watch and cancel the timers."""
        uvicorn, self._uvicorn = self._uvicorn, None
        if uvicorn is None:
            return
        self._site.connections.discard(self)
        self._uvicorn_transport.detach()
        uvicorn.connection_lost(None)
        if self._hangup_watch is not None:
            self._hangup_watch.close()
        for timer in (self._body_timer, self._head_timer, self._idle_timer):
            if timer is not None:
                timer.cancel()
