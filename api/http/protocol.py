"""uvicorn's HTTP/1.1 protocol, extended with connection hijacking and half-close.

uvicorn's parser treats all input as HTTP, so it is fed only the current request's head and body.
Later bytes are buffered. They become the next request once the response is complete, or the start
of the raw stream if the connection is hijacked. The `Upgrade` header is removed before parsing, so
that the body of an upgrade request is read like any other. The trailers of a chunked body are
discarded.
"""

from __future__ import annotations

import asyncio
import re
from enum import Enum, auto
from functools import cached_property, lru_cache, partial
from typing import Any

import httptools
from uvicorn.config import Config
from uvicorn.protocols.http.httptools_impl import STATUS_LINE, HttpToolsProtocol
from uvicorn.server import ServerState

from api.access.principal import Principal
from api.http.hangup import HangupWatch
from api.http.header_case import CanonicalHeaderTransport
from api.http.hijack import CONNECTION_EXTENSION
from api.http.peers import AUTHORIZATION_HEADER, identify_peer, take_bearer_token
from api.http.principals import BEHIND_DAEMON_KEY
from api.http.raw_stream import RawStream
from api.http.send_buffer import enlarge_send_buffer
from api.http.unix_peers import is_unix_peer, peer_process_name, start_group_lookup

HEAD_LIMIT_BYTES = 64 << 10
READ_AHEAD_LIMIT_BYTES = 256 << 10
# How much of a request body is still read after the response has been sent.
DRAIN_LIMIT_BYTES = 1 << 20
# How much input is discarded on a closing connection. A client that reads the response stops
# sending well before this limit.
DISCARD_LIMIT_BYTES = 32 << 20
HEAD_TIMEOUT_S = 300.0

_END_OF_HEAD = b"\r\n\r\n"
_HEAD_TOO_LARGE = "431 Request Header Fields Too Large"
_LAST_CHUNK = b"0\r\n\r\n"
# Since API 1.53, gRPC clients may open a connection directly with the HTTP/2 preface.
_HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\n"
_GRPC_UPGRADE_REQUEST = b"POST /grpc HTTP/1.1\r\nConnection: Upgrade\r\n\r\n"
_UPGRADE_HEADER = re.compile(rb"\r\nupgrade:[ \t]*([^\r\n]*)", re.IGNORECASE)
_CONNECTION_UPGRADE = re.compile(rb"\r\nconnection:[^\r\n]*\bupgrade\b", re.IGNORECASE)


@lru_cache(maxsize=8)
def encode_header_lines(headers: tuple[tuple[bytes, bytes], ...]) -> bytes:
    """Encode headers as CRLF-terminated lines."""
    return b"".join(name + b": " + value + b"\r\n" for name, value in headers)


class RequestPhase(Enum):
    """The parsing state of a connection's current request."""

    HEAD = auto()  # between requests, or in a request's head
    SIZED_BODY = auto()  # in a body with a Content-Length
    CHUNKED_BODY = auto()  # in a body with chunked transfer encoding
    READ_AHEAD = auto()  # the request is complete; input is buffered until the response ends


class HijackProtocol(HttpToolsProtocol):
    """One client connection.

    It implements `hijack.Connection`, as `skep.connection` in a scope's extensions. With a
    `fixed_principal`, it never identifies its peer.
    """

    def __init__(
        self,
        config: Config,
        server_state: ServerState,
        app_state: dict[str, Any],
        _loop: asyncio.AbstractEventLoop | None = None,
        *,
        fixed_principal: Principal | None = None,
    ) -> None:
        super().__init__(config, server_state, app_state, _loop)
        self._fixed_principal = fixed_principal
        self.disconnected = asyncio.Event()
        self.wants_upgrade = False
        self.phase = RequestPhase.HEAD
        self.partial_request = b""
        self._remaining_body_bytes = 0
        self._drained_bytes = 0
        self._framing_bytes = 0
        self._is_chunked = False
        self._is_request_complete = False
        self._read_ahead = bytearray()
        self._eof = False
        self._has_http2_preface = False
        self._is_closing = False
        self._has_unread_responses = False
        self._hangup_watch: HangupWatch | None = None
        self._head_timer: asyncio.TimerHandle | None = None
        self._group_lookup: asyncio.Future[Principal] | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override] # as uvicorn's own
        """Prepare the socket, and start the timeout for the client's first request head."""
        super().connection_made(transport)
        if self.app_state.get(BEHIND_DAEMON_KEY):
            enlarge_send_buffer(transport)
        if self._fixed_principal is None and is_unix_peer(transport):
            self._group_lookup = start_group_lookup(transport)
        self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, transport.abort)

    def connection_lost(self, exc: Exception | None) -> None:
        """Wake the tasks that wait for a disconnect."""
        self.disconnected.set()
        if self._group_lookup is not None:
            self._group_lookup.cancel()
        self._stop_watch_and_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Pass the current request's bytes to the parser, and buffer the rest."""
        if self._group_lookup is not None:
            self.flow.pause_reading()
            self._group_lookup.add_done_callback(partial(self._resume_after_lookup, data))
            return
        self._unset_keepalive_if_required()
        while data and not self._is_closing and not self.transport.is_closing():
            match self.phase:
                case RequestPhase.HEAD:
                    data = self.consume_head(data)
                case RequestPhase.SIZED_BODY:
                    self._limit_drain(len(data))
                    data = self._consume_sized(data)
                case RequestPhase.CHUNKED_BODY:
                    self._limit_drain(len(data))
                    data = self._consume_chunked(data)
                case RequestPhase.READ_AHEAD:
                    self._read_ahead += data
                    if len(self._read_ahead) > READ_AHEAD_LIMIT_BYTES:
                        self.flow.pause_reading()
                    return

    def eof_received(self) -> bool | None:  # type: ignore[override] # uvicorn's always closes
        """Keep the connection open if a response is still being sent to the client.

        Over TCP, a client that has half-closed looks like one that has disconnected. If it
        requested an upgrade, it counts as connected; otherwise as disconnected, as in Go.
        """
        is_unix = self.client is None
        if self.phase is not RequestPhase.READ_AHEAD or (not is_unix and not self.wants_upgrade):
            return None
        self._eof = True
        self._hangup_watch = HangupWatch(self.transport, self.transport.abort)
        return True

    def on_headers_complete(self) -> None:
        """Start the request, with this connection in its scope."""
        self.scope["extensions"] = {CONNECTION_EXTENSION: self}  # type: ignore[dict-item] # an extension of ours
        has_authorization = False
        for name, value in self.headers:
            if name == b"content-length":
                self._remaining_body_bytes = int(value)
            elif name == b"transfer-encoding":
                self._is_chunked = True
            elif name == AUTHORIZATION_HEADER:
                has_authorization = True
        if has_authorization:
            take_bearer_token(self.scope)  # type: ignore[arg-type] # uvicorn's type for a scope
        super().on_headers_complete()
        self.headers = []  # uvicorn would add the trailers to the scope's headers
        self.cycle.transport = CanonicalHeaderTransport(self.transport)  # type: ignore[assignment] # it has the methods that uvicorn calls
        if self.wants_upgrade:
            # After a refused upgrade, the remaining bytes were meant as raw data, and must not
            # become a request.
            self.cycle.keep_alive = False

    @cached_property
    def principal(self) -> Principal:
        """The connection's peer."""
        return self._fixed_principal or identify_peer(self.transport)

    @property
    def peer_certificate(self) -> bytes:
        """The certificate that the peer has presented, in DER; b"" if there is none."""
        tls = self.transport.get_extra_info("ssl_object")
        return (tls and tls.getpeercert(binary_form=True)) or b""

    @cached_property
    def peer_process(self) -> str:
        """The name of the peer's process; "" unless it runs on this machine."""
        return peer_process_name(self.transport)

    def on_message_begin(self) -> None:
        """Reset the per-request state. Errors: HttpParserError."""
        if self.phase is RequestPhase.CHUNKED_BODY:
            raise httptools.HttpParserError  # this head has bypassed `consume_head` and its limits
        super().on_message_begin()
        self._is_request_complete = self._is_chunked = False
        self._remaining_body_bytes = self._drained_bytes = self._framing_bytes = 0

    def on_body(self, body: bytes) -> None:
        """Pass a part of the body to the application."""
        self._framing_bytes = 0
        super().on_body(body)

    def on_message_complete(self) -> None:
        """Record that the parser has reached the end of the request."""
        super().on_message_complete()
        self._is_request_complete = True

    def on_response_complete(self) -> None:
        """Process any input that was buffered during the response."""
        super().on_response_complete()
        if self.phase is RequestPhase.READ_AHEAD:
            self._read_next_request()

    def resume_writing(self) -> None:
        """Continue with a request that has waited for the client to read earlier responses."""
        super().resume_writing()
        if self._has_unread_responses:
            self.flow.resume_reading()
            self._read_next_request()

    def send_response(self, status: int, headers: bytes, content: bytes) -> None:
        """Send a complete response; `headers` are lines that end in CRLF."""
        cycle = self.cycle
        if cycle.disconnected or self.transport.is_closing():
            return
        end = b"\r\n" if cycle.keep_alive else b"Connection: close\r\n\r\n"
        if self.scope["method"] == "HEAD":
            content = b""
        self.transport.write(
            STATUS_LINE[status] + self.default_header_lines() + headers + end + content
        )
        cycle.response_started = cycle.response_complete = True
        cycle.message_event.set()
        if not cycle.keep_alive:
            self.transport.close()
        cycle.on_response()

    async def hijack(self, head: bytes) -> RawStream:
        """Send the head and hand over the connection. Errors: ConnectionResetError."""
        if self.disconnected.is_set() or self.transport.is_closing():
            raise ConnectionResetError("the client has disconnected")
        self._stop_watch_and_timer()
        self._unset_keepalive_if_required()
        stream = RawStream(self.transport, self.disconnected)
        if not self._has_http2_preface:
            self.transport.write(head + self.default_header_lines() + b"\r\n")
        self.cycle.response_started = self.cycle.response_complete = True
        self.cycle.message_event.set()
        self.connections.discard(self)
        self.transport.set_protocol(stream)
        if self._has_http2_preface:
            stream.data_received(_HTTP2_PREFACE)
        if self._read_ahead:
            stream.data_received(bytes(self._read_ahead))
        if self._eof:
            stream.eof_received()
        self.flow.resume_reading()
        return stream

    def abort(self) -> None:
        """Abort the connection and the response."""
        self.cycle.disconnected = True
        self.transport.abort()

    def default_header_lines(self) -> bytes:
        """Return the headers of every response, as lines."""
        return encode_header_lines(tuple(self.server_state.default_headers))

    def consume_head(self, data: bytes) -> bytes:
        """Process a request's head once it is complete; return the bytes after it."""
        buffered = self.partial_request + data if self.partial_request else data
        end = buffered.find(_END_OF_HEAD)
        size = len(buffered) if end < 0 else end
        if size > HEAD_LIMIT_BYTES:
            self._reject(_HEAD_TOO_LARGE)
            return b""
        if end < 0:
            self.buffer_partial(buffered)
            return b""
        self.buffer_partial(b"")
        end += len(_END_OF_HEAD)
        head, rest = buffered[:end], buffered[end:]
        if head == _HTTP2_PREFACE and self.cycle is None:
            head, self._has_http2_preface = _GRPC_UPGRADE_REQUEST, True
        self.wants_upgrade = _CONNECTION_UPGRADE.search(head) is not None
        self._feed(_UPGRADE_HEADER.sub(b"", head))
        self._start_body()
        return rest

    def buffer_partial(self, partial_request: bytes) -> None:
        """Buffer a partial request and start its timeout; b"" marks the request as complete."""
        self.partial_request = partial_request
        if partial_request and self._head_timer is None:
            self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, self.transport.abort)
        elif not partial_request and self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None

    def _resume_after_lookup(self, data: bytes, lookup: asyncio.Future[Principal]) -> None:
        if lookup.cancelled() or self.transport.is_closing():
            return
        self.principal, self._group_lookup = lookup.result(), None
        self.flow.resume_reading()
        self.data_received(data)

    def _read_next_request(self) -> None:
        """Process buffered input, unless its responses would pile up in the write buffer."""
        self._has_unread_responses = self.flow.write_paused
        if self._has_unread_responses or self.transport.is_closing():
            return
        self.phase = RequestPhase.HEAD
        if self._read_ahead:
            buffered, self._read_ahead = bytes(self._read_ahead), bytearray()
            self.data_received(buffered)
        elif self._eof:
            self.transport.close()

    def _start_body(self) -> None:
        if self._is_request_complete:
            self._finish_request()
        elif self._is_chunked:
            self.phase = RequestPhase.CHUNKED_BODY
        elif self._remaining_body_bytes:
            self.phase = RequestPhase.SIZED_BODY
        else:
            # The parser would wait forever on input of another protocol, such as an HTTP/2 preface.
            self._reject("400 Bad Request")

    def _consume_sized(self, data: bytes) -> bytes:
        body = (
            data[: self._remaining_body_bytes] if len(data) > self._remaining_body_bytes else data
        )
        self._remaining_body_bytes -= len(body)
        self._feed(body)
        if self._is_request_complete:
            self._finish_request()
        return data[len(body) :]

    def _consume_chunked(self, data: bytes) -> bytes:
        """Feed the parser only up to a possible end of the body, and never any bytes after it."""
        end = data.find(_LAST_CHUNK)
        cut = len(data) if end < 0 else end + len(_LAST_CHUNK)
        self._framing_bytes += cut
        self._feed(data[:cut] if cut < len(data) else data)
        if self._is_request_complete:
            self._finish_request()
        elif self._framing_bytes > HEAD_LIMIT_BYTES:  # the parser buffers trailers without a limit
            self._reject(_HEAD_TOO_LARGE)
        return data[cut:]

    def _limit_drain(self, size: int) -> None:
        """Close the connection if the client keeps sending the body after the response."""
        if self.cycle.response_complete:
            self._drained_bytes += size
            if self._drained_bytes > DRAIN_LIMIT_BYTES:
                self._close_gracefully()

    def _finish_request(self) -> None:
        self.phase = RequestPhase.READ_AHEAD
        if self.cycle.response_complete:
            self._read_next_request()

    def _feed(self, data: bytes) -> None:
        try:
            self.parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade):
            self._reject("400 Bad Request")

    def _reject(self, status: str) -> None:
        """Respond to invalid HTTP in plain text, and close the connection."""
        if self._is_closing or self.transport.is_closing():
            return
        content = status.encode()
        self.transport.write(
            b"HTTP/1.1 " + content + b"\r\nContent-Type: text/plain; charset=utf-8\r\n"
            b"Connection: close\r\n\r\n" + content
        )
        self._close_gracefully()

    def _close_gracefully(self) -> None:
        """Close the connection, but let a client that is still sending read the response first."""
        self._stop_watch_and_timer()
        self._unset_keepalive_if_required()
        self.connections.discard(self)
        if self.cycle is not None:
            self.cycle.disconnected = not self.cycle.response_complete
            self.cycle.message_event.set()
        self._is_closing = True
        stream = RawStream(self.transport, self.disconnected)
        self.transport.set_protocol(stream)
        if self._eof:
            stream.eof_received()
        stream.close(DISCARD_LIMIT_BYTES)

    def _stop_watch_and_timer(self) -> None:
        if self._hangup_watch is not None:
            self._hangup_watch.close()
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None
