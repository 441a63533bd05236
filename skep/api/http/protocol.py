"""A client's connection as routes see it: its peer, direct responses, and hijacking."""

from __future__ import annotations

import asyncio
from functools import cached_property, partial
from typing import Any, NamedTuple

from uvicorn.config import Config
from uvicorn.protocols.http.httptools_impl import STATUS_LINE
from uvicorn.server import ServerState

from skep.api.access.principal import Principal
from skep.api.http.framing import HTTP2_PREFACE, FramingProtocol, RequestPhase
from skep.api.http.peers import identify_peer
from skep.api.http.principals import BEHIND_DAEMON_KEY
from skep.api.http.raw_stream import RawStream
from skep.api.http.request_head import RequestHead
from skep.api.http.response_batch import ResponseBatch
from skep.api.http.send_buffer import enlarge_send_buffer
from skep.api.http.unix_peers import is_unix_peer, peer_process_name, start_group_lookup

_READ_METHODS = frozenset({"GET", "HEAD"})


class DetachedBody(NamedTuple):
    """The rest of a body: `buffered`, and then the bytes on the non-blocking socket `descriptor`.

    `remaining_bytes` is the rest of the body, or of the current chunk and its CRLF if `is_chunked`.
    The descriptor still belongs to the connection, so it is valid only until the next `await`.
    """

    buffered: bytes
    descriptor: int
    is_chunked: bool
    remaining_bytes: int


class HijackProtocol(FramingProtocol):
    """One client connection.

    It implements `hijack.Connection`, as `skep.connection` in a scope's extensions. With a
    `fixed_principal`, it never identifies its peer. A `batch` is only for Unix sockets, since a
    TCP connection is closed at the client's end of input, and would lose a deferred response.
    """

    def __init__(
        self,
        config: Config,
        server_state: ServerState,
        app_state: dict[str, Any],
        _loop: asyncio.AbstractEventLoop | None = None,
        *,
        fixed_principal: Principal | None = None,
        batch: ResponseBatch | None = None,
    ) -> None:
        super().__init__(config, server_state, app_state, _loop)
        self._fixed_principal = fixed_principal
        self._batch = batch
        self._group_lookup: asyncio.Future[Principal] | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override] # as uvicorn's own
        """Prepare the socket, and start to look up the groups of a Unix user."""
        super().connection_made(transport)
        if self.app_state.get(BEHIND_DAEMON_KEY):
            enlarge_send_buffer(transport)
        if self._fixed_principal is None and is_unix_peer(transport):
            self._group_lookup = start_group_lookup(transport)
            if self._group_lookup is None:  # a request may wait until the socket has closed
                self.principal = identify_peer(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel the lookup of the peer's groups."""
        if self._group_lookup is not None:
            self._group_lookup.cancel()
        super().connection_lost(exc)

    def shutdown(self) -> None:
        """Close the connection after the current response."""
        if self._batch is not None:
            self._batch.flush()
        super().shutdown()

    def data_received(self, data: bytes) -> None:
        """Process input once the peer's groups are known."""
        if self._group_lookup is not None:
            self.flow.pause_reading()
            self._group_lookup.add_done_callback(partial(self._resume_after_lookup, data))
            return
        super().data_received(data)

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

    def send_response(self, status: int, headers: bytes, content: bytes) -> None:
        """Send a complete response; `headers` are lines that end in CRLF."""
        cycle = self.cycle
        if cycle.disconnected or self.transport.is_closing():
            return
        end = b"\r\n" if cycle.keep_alive else b"Connection: close\r\n\r\n"
        method = self.scope["method"]
        head = STATUS_LINE[status] + self.default_header_lines + headers + end
        data = head if method == "HEAD" else head + content
        cycle.response_started = cycle.response_complete = True
        cycle.message_event.set()
        is_plain_read = method in _READ_METHODS and self.phase is RequestPhase.READ_AHEAD
        if self._batch is not None and is_plain_read:
            self._batch.add(partial(self._write_response, data))
        else:
            self._write_response(data)

    async def hijack(self, head: bytes) -> RawStream:
        """Send the head and hand over the connection. Errors: ConnectionResetError."""
        if self.disconnected.is_set() or self.transport.is_closing():
            raise ConnectionResetError("the client has disconnected")
        self._stop_serving()
        stream = RawStream(self.transport, self.disconnected)
        if not self._has_http2_preface:
            self.transport.write(head + self.default_header_lines + b"\r\n")
        self.cycle.response_started = self.cycle.response_complete = True
        self.cycle.message_event.set()
        self.connections.discard(self)
        self.transport.set_protocol(stream)
        if self._has_http2_preface:
            stream.data_received(HTTP2_PREFACE)
        if self._read_ahead:
            stream.data_received(bytes(self._read_ahead))
        if self._eof:
            stream.eof_received()
        self.flow.resume_reading()
        return stream

    def detach_body(self) -> DetachedBody | None:
        """Stop reading the connection; see `RequestBody.detach`."""
        is_chunked = self.phase is RequestPhase.CHUNKED_BODY
        remaining_bytes = self._chunks.remaining_bytes if is_chunked else self._remaining_body_bytes
        if (
            remaining_bytes is None
            or self._is_request_complete
            or self._is_closing
            or self.transport.is_closing()
            or self.transport.get_extra_info("ssl_object") is not None
            or self._fixed_principal is not None  # its server must be able to abort the upload
        ):
            return None
        self._deliver_body()
        self.flow.pause_reading()
        self._is_closing, self.cycle.keep_alive = True, False
        descriptor = self.transport.get_extra_info("socket").fileno()
        return DetachedBody(bytes(self.cycle.body), descriptor, is_chunked, remaining_bytes)

    def abort(self) -> None:
        """Abort the connection and the response."""
        self.cycle.disconnected = True
        self.transport.abort()

    @cached_property
    def default_header_lines(self) -> bytes:
        """The headers of every response, as lines that end in CRLF."""
        return b"".join(b"%b: %b\r\n" % header for header in self.server_state.default_headers)

    def _start_request(self, head: RequestHead) -> None:
        if self._batch is not None:
            self._batch.count_request()
        super()._start_request(head)

    def _write_response(self, data: bytes) -> None:
        if not self.transport.is_closing():
            self.transport.write(data)
        if not self.cycle.keep_alive:
            self.transport.close()
        self.on_response_complete()

    def _resume_after_lookup(self, data: bytes, lookup: asyncio.Future[Principal]) -> None:
        if lookup.cancelled() or self.transport.is_closing():
            return
        self.principal, self._group_lookup = lookup.result(), None
        self.flow.resume_reading()
        self.data_received(data)
