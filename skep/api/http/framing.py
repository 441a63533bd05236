"""Split a connection's input into requests, within limits on memory and time.

uvicorn's parser treats all input as HTTP, so it is fed only the current request's head and body.
Later bytes are buffered. They become the next request once the response is complete, or the start
of the raw stream if the connection is hijacked. The `Upgrade` header is removed before parsing, so
that the body of an upgrade request is read like any other. The trailers of a chunked body are
discarded.

The parser's callbacks replace uvicorn's, which serve features that Skep lacks (pipelining,
WebSockets, a root path), and start a task and a timer for each request.
"""

from __future__ import annotations

import asyncio
import re
from enum import Enum, auto
from typing import Any

import httptools
from uvicorn.config import Config
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle
from uvicorn.server import ServerState

from skep.api.http.chunks import ChunkScanner
from skep.api.http.hangup import HangupWatch
from skep.api.http.header_case import CanonicalHeaderTransport
from skep.api.http.hijack import CONNECTION_EXTENSION
from skep.api.http.peers import take_bearer_token
from skep.api.http.raw_stream import RawStream
from skep.api.http.request_head import HeadCache, RequestHead, build_head
from skep.api.http.request_runner import RequestRunner

HEAD_LIMIT_BYTES = 64 << 10
READ_AHEAD_LIMIT_BYTES = 256 << 10
# How much of a request body is still read after the response has been sent.
DRAIN_LIMIT_BYTES = 1 << 20
# How much input is discarded on a closing connection. A client that reads the response stops
# sending well before this limit.
DISCARD_LIMIT_BYTES = 32 << 20
HEAD_TIMEOUT_S = 300.0

_FIXED_SCOPE = {"type": "http", "asgi": {"version": "3.0", "spec_version": "2.3"}, "root_path": ""}
_KNOWN_HEADS = HeadCache()
# Clients write a tar in parts of 512 bytes to 32 KiB. The application gets them in batches.
_BODY_BATCH_BYTES = 128 << 10
_BODY_BATCH_DELAY_S = 0.002
_END_OF_HEAD = b"\r\n\r\n"
_HEAD_TOO_LARGE = "431 Request Header Fields Too Large"
# Since API 1.53, gRPC clients may open a connection directly with the HTTP/2 preface.
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\n"
_GRPC_UPGRADE_REQUEST = b"POST /grpc HTTP/1.1\r\nConnection: Upgrade\r\n\r\n"
_UPGRADE_HEADER = re.compile(rb"\r\nupgrade:[ \t]*([^\r\n]*)", re.IGNORECASE)
# Either header suffices: Docker looks only at `Upgrade`, and hand-written clients rely on that.
_UPGRADE_REQUEST = re.compile(rb"\r\n(?:upgrade:|connection:[^\r\n]*\bupgrade\b)", re.IGNORECASE)


class RequestPhase(Enum):
    """The parsing state of a connection's current request."""

    HEAD = auto()  # between requests, or in a request's head
    SIZED_BODY = auto()  # in a body with a Content-Length
    CHUNKED_BODY = auto()  # in a body with chunked transfer encoding
    READ_AHEAD = auto()  # the request is complete; input is buffered until the response ends


class FramingProtocol(HttpToolsProtocol):
    """uvicorn's HTTP/1.1 protocol, serving one request at a time, with half-close."""

    _chunks: ChunkScanner  # set for each chunked body
    _head: RequestHead | None  # the last one that the parser has completed
    _shared_scope: dict[str, Any]

    def __init__(
        self,
        config: Config,
        server_state: ServerState,
        app_state: dict[str, Any],
        _loop: asyncio.AbstractEventLoop | None = None,
    ) -> None:
        super().__init__(config, server_state, app_state, _loop)
        self.disconnected = asyncio.Event()
        self.wants_upgrade = False
        self.phase = RequestPhase.HEAD
        self.partial_request = b""
        self._remaining_body_bytes = 0
        self._drained_bytes = 0
        self._framing_bytes = 0
        self._is_request_complete = False
        self._body_parts: list[bytes] = []
        self._body_bytes = 0
        self._body_timer: asyncio.TimerHandle | None = None
        self._read_ahead = bytearray()
        self._eof = False
        self._has_http2_preface = False
        self._is_closing = False
        self._has_unread_responses = False
        self._hangup_watch: HangupWatch | None = None
        self._head_timer: asyncio.TimerHandle | None = None
        self._idle_timer: asyncio.TimerHandle | None = None
        self._was_active = False
        self._runner = RequestRunner(self.app, self.loop, self.tasks)

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override] # as uvicorn's own
        """Start the timeouts for the client's first request head, and for an idle connection."""
        super().connection_made(transport)
        addresses = {"server": self.server, "client": self.client, "scheme": self.scheme}
        self._shared_scope = _FIXED_SCOPE | addresses
        self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, transport.abort)
        self._idle_timer = self.loop.call_later(self.timeout_keep_alive, self._close_if_idle)

    def connection_lost(self, exc: Exception | None) -> None:
        """Wake the tasks that wait for a disconnect."""
        self.disconnected.set()
        self._stop_serving()
        super().connection_lost(exc)

    def shutdown(self) -> None:
        """Close the connection after the current response."""
        self._runner.close()  # a client that reads slowly delays `connection_lost`
        super().shutdown()

    def data_received(self, data: bytes) -> None:
        """Pass the current request's bytes to the parser, and buffer the rest."""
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

    def on_message_begin(self) -> None:
        """Reset the per-request state. Errors: HttpParserError."""
        if self.phase is RequestPhase.CHUNKED_BODY:
            raise httptools.HttpParserError  # this head has bypassed `consume_head` and its limits
        self.url = b""
        self.headers = []
        self._is_request_complete = False
        self._drained_bytes = self._framing_bytes = 0

    def on_header(self, name: bytes, value: bytes) -> None:
        """Collect a header."""
        self.headers.append((name.lower(), value))

    def on_headers_complete(self) -> None:
        """Start the request."""
        self._head = build_head(self.parser, self.url, self.headers)
        self.headers = []  # the trailers must not reach the scope
        self._start_request(self._head)

    def on_body(self, body: bytes) -> None:
        """Collect a part of the body, for `_deliver_body`."""
        self._framing_bytes = 0
        self._body_parts.append(body)
        self._body_bytes += len(body)

    def on_message_complete(self) -> None:
        """Record that the parser has reached the end of the request."""
        self._is_request_complete = True
        self.cycle.more_body = False
        self.cycle.message_event.set()

    def on_response_complete(self) -> None:
        """Process any input that was buffered during the response."""
        self._was_active = True
        if self.flow.read_paused and not self.transport.is_closing():
            self.flow.resume_reading()
        if self.phase is RequestPhase.READ_AHEAD:
            self._read_next_request()

    def resume_writing(self) -> None:
        """Continue with a request that has waited for the client to read earlier responses."""
        super().resume_writing()
        if self._has_unread_responses:
            self.flow.resume_reading()
            self._read_next_request()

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
        if self._head_timer is not None:
            self.buffer_partial(b"")
        end += len(_END_OF_HEAD)
        if (head := _KNOWN_HEADS.get(buffered[:end])) is None:
            self._parse_head(buffered[:end])
        else:
            self.wants_upgrade, self.phase = False, RequestPhase.READ_AHEAD
            self._start_request(head)
            self.on_message_complete()
        return buffered[end:]

    def buffer_partial(self, partial_request: bytes) -> None:
        """Buffer a partial request and start its timeout; b"" marks the request as complete."""
        self.partial_request = partial_request
        if partial_request and self._head_timer is None:
            self._head_timer = self.loop.call_later(HEAD_TIMEOUT_S, self.transport.abort)
        elif not partial_request and self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None

    def _start_request(self, head: RequestHead) -> None:
        scope: Any = self._shared_scope | head.scope_items
        scope["headers"] = head.headers.copy()
        scope["state"] = self.app_state.copy()
        scope["extensions"] = {CONNECTION_EXTENSION: self}
        if head.has_authorization:
            take_bearer_token(scope)
        self.scope = scope
        self.cycle = RequestResponseCycle(
            scope,
            CanonicalHeaderTransport(self.transport),  # type: ignore[arg-type] # it has the methods that uvicorn calls
            self.flow,
            self.logger,
            self.access_logger,
            access_log=False,
            default_headers=self.server_state.default_headers,
            message_event=asyncio.Event(),
            expect_100_continue=head.expects_continue,
            # After a refused upgrade, the remaining bytes were meant as raw data, and must not
            # become a request.
            keep_alive=head.keep_alive and not self.wants_upgrade,
            on_response=self.on_response_complete,
        )
        self._runner.start(self.cycle)

    def _close_if_idle(self) -> None:
        """Close the connection if it has served no request since the last call."""
        is_serving = self.phase is RequestPhase.READ_AHEAD or (
            self.phase is not RequestPhase.HEAD and not self.cycle.response_complete
        )
        if self._was_active or is_serving or self.partial_request:
            self._was_active = False
            self._idle_timer = self.loop.call_later(self.timeout_keep_alive, self._close_if_idle)
        else:
            self.transport.close()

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

    def _parse_head(self, raw: bytes) -> None:
        """Feed a head to the parser, and continue with the phase that it announces."""
        if raw == HTTP2_PREFACE and self.cycle is None:  # type: ignore[comparison-overlap]  # uvicorn begins with None
            raw, self._has_http2_preface = _GRPC_UPGRADE_REQUEST, True
        may_upgrade = b"upgrade" in raw.lower()
        self.wants_upgrade = may_upgrade and _UPGRADE_REQUEST.search(raw) is not None
        self._head = None
        self._feed(_UPGRADE_HEADER.sub(b"", raw) if may_upgrade else raw)
        self._start_body(None if may_upgrade else raw)

    def _start_body(self, cache_key: bytes | None) -> None:
        head = self._head
        if self._is_request_complete:
            if head is not None and cache_key is not None and not self._is_closing:
                _KNOWN_HEADS.add(cache_key, head)
            self._finish_request()
        elif head is not None and head.is_chunked:
            self.phase, self._chunks = RequestPhase.CHUNKED_BODY, ChunkScanner()
        elif head is not None and head.body_bytes:
            self.phase, self._remaining_body_bytes = RequestPhase.SIZED_BODY, head.body_bytes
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
        cut = self._chunks.find_end(data)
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
        if not self._body_parts:
            return
        if self._is_request_complete or self._body_bytes >= _BODY_BATCH_BYTES:
            self._deliver_body()
        elif self._body_timer is None:
            self._body_timer = self.loop.call_later(_BODY_BATCH_DELAY_S, self._deliver_body)

    def _deliver_body(self) -> None:
        """Pass the parsed parts to the application, with one copy; uvicorn would make three."""
        if self._body_timer is not None:
            self._body_timer.cancel()
        parts, self._body_parts = self._body_parts, []
        self._body_bytes, self._body_timer = 0, None
        cycle = self.cycle
        if not cycle.response_complete:
            cycle.body = b"".join([cycle.body, *parts])  # type: ignore[assignment] # uvicorn only reads it
            if len(cycle.body) > READ_AHEAD_LIMIT_BYTES:
                self.flow.pause_reading()
            cycle.message_event.set()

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
        self._stop_serving()
        self.connections.discard(self)
        if self.cycle is not None:  # type: ignore[comparison-overlap]  # uvicorn begins with None
            self.cycle.disconnected = not self.cycle.response_complete
            self.cycle.message_event.set()
        self._is_closing = True
        stream = RawStream(self.transport, self.disconnected)
        self.transport.set_protocol(stream)
        if self._eof:
            stream.eof_received()
        stream.close(DISCARD_LIMIT_BYTES)

    def _stop_serving(self) -> None:
        """Release the watch, the timers and the task: the connection carries no more requests."""
        self._runner.close()
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if self._hangup_watch is not None:
            self._hangup_watch.close()
        if self._head_timer is not None:
            self._head_timer.cancel()
            self._head_timer = None
