"""A client connection, with support for peer identification, hijacking and detached bodies.

A detached body is read directly from the socket, bypassing the HTTP server.
"""

from __future__ import annotations

import asyncio
from functools import cached_property, partial
from typing import Any, NamedTuple

from skep.api.access.principal import Principal
from skep.api.http.framing import HTTP2_PREFACE, FramingProtocol, RequestPhase, ServerState
from skep.api.http.peers import identify_peer
from skep.api.http.principals import FROM_DAEMON_SOCKET_KEY
from skep.api.http.raw_stream import RawStream
from skep.api.http.send_buffer import enlarge_send_buffer
from skep.api.http.unix_peers import is_unix_peer, peer_process_name, start_group_lookup


class DetachedBody(NamedTuple):
    """An unread request body: `buffered`, followed by data on the non-blocking `descriptor`.

    `remaining_bytes` counts what is left of the body or, if `is_chunked`, the chunk and its CRLF.
    The descriptor still belongs to the connection, so it is valid only until the next `await`.
    """

    buffered: bytes
    descriptor: int
    is_chunked: bool
    remaining_bytes: int


class HijackProtocol(FramingProtocol):
    """One client connection.

    It implements `hijack.Connection`, and is exposed as the ASGI extension `skep.connection`.
    `site` is the server-wide state. If `fixed_principal` is set, it overrides the peer's identity.
    """

    def __init__(
        self,
        site: ServerState,
        request_state: dict[str, Any],
        fixed_principal: Principal | None = None,
    ) -> None:
        super().__init__(site, request_state)
        self._fixed_principal = fixed_principal
        self._group_lookup: asyncio.Future[Principal] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Prepare the socket, and start looking up the peer's groups if it is a Unix user."""
        super().connection_made(transport)
        if self._request_state.get(FROM_DAEMON_SOCKET_KEY):
            enlarge_send_buffer(transport)
        if self._fixed_principal is None and is_unix_peer(transport):
            self._group_lookup = start_group_lookup(transport)
            # Identify the peer now, since the socket may close before a queued request runs.
            if self._group_lookup is None:
                self.principal = identify_peer(transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel the lookup of the peer's groups."""
        if self._group_lookup is not None:
            self._group_lookup.cancel()
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        """Process input once the peer's groups are known."""
        if self._group_lookup is not None:
            self._hold_input(is_held=True)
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

    async def hijack(self, head: bytes) -> RawStream:
        """Send the head and hand over the connection. Errors: ConnectionResetError."""
        if self._uvicorn is None or self.transport.is_closing():
            raise ConnectionResetError("the client has disconnected")
        stream = self._switch_to_raw_stream()
        if self._has_http2_preface:
            stream.data_received(HTTP2_PREFACE)
        else:
            self.transport.write(head + self._site.uvicorn.header_lines + b"\r\n")
        if self._read_ahead:
            stream.data_received(bytes(self._read_ahead))
        if self._eof:
            stream.eof_received()
        return stream

    async def detach_body(self) -> DetachedBody | None:
        """Stop reading the connection; see `RequestBody.detach`."""
        is_chunked = self._phase is RequestPhase.CHUNKED_BODY
        remaining_bytes = self._chunks.remaining_bytes if is_chunked else self._remaining_body_bytes
        if (
            remaining_bytes is None
            or self._parser.is_complete
            or self._uvicorn is None
            or self.transport.is_closing()
            or self.transport.get_extra_info("ssl_object") is not None
            or self._fixed_principal is not None  # uploads on a limited socket must be abortable
        ):
            return None
        self._hold_input(is_held=True)
        self._is_last_request = True
        self._deliver_body()
        buffered = (await self._receive())["body"] if self._has_unread_body else b""
        descriptor = self.transport.get_extra_info("socket").fileno()
        return DetachedBody(buffered, descriptor, is_chunked, remaining_bytes)

    def abort(self) -> None:
        """Abort the connection, along with any response in progress."""
        self._stop_serving()
        self.transport.abort()

    def _resume_after_lookup(self, data: bytes, lookup: asyncio.Future[Principal]) -> None:
        if lookup.cancelled() or self.transport.is_closing():
            return
        self.principal, self._group_lookup = lookup.result(), None
        self._hold_input(is_held=False)
        self.data_received(data)
