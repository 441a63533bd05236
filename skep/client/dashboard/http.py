"""Read HTTP/1.1 requests from a browser's connection, and write the responses."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from http import HTTPStatus
from http.client import responses
from typing import Final

import h11
from msgspec import Struct

from skep.api.errors import InvalidArgument
from skep.client.dashboard.websocket import BrowserWebSocket, build_handshake_headers
from skep.dashboard.core.guards import RequestHeaders, collect_headers
from skep.dashboard.core.responses import DashboardResponse, render_error

_CHUNK_BYTES: Final = 64 << 10
_MAX_HEAD_BYTES: Final = 256 << 10  # browsers also send other loopback servers' cookies
_IDLE_TIMEOUT_S: Final = 600  # browsers close idle connections earlier


class BrowserRequest(Struct, frozen=True):
    """The head of a request. The path and the query are still encoded."""

    method: str
    path: str
    query: str
    headers: RequestHeaders


class BrowserConnection:
    """Reads requests and writes responses. Errors: OSError."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.settimeout(_IDLE_TIMEOUT_S)
        self._socket = sock
        self._http = h11.Connection(h11.SERVER, _MAX_HEAD_BYTES)
        self._method = ""

    def read_requests(self) -> Iterator[BrowserRequest]:
        """Yield each request. The caller must respond before reading the next request."""
        try:
            while isinstance(head := self._read_event(), h11.Request):
                self._method = head.method.decode()
                path, _, query = head.target.decode("latin-1").partition("?")
                yield BrowserRequest(self._method, path, query, collect_headers(head.headers))
                # Closing with an unread body would reset the connection, and lose the response.
                while self._http.their_state is h11.SEND_BODY:
                    self._read_event()
                if {self._http.our_state, self._http.their_state} != {h11.DONE}:
                    return
                self._http.start_next_cycle()
                self._method = ""
        except InvalidArgument as error:
            if self._http.our_state is h11.IDLE:
                self.respond(render_error(error))

    def read_body(self, max_bytes: int) -> bytes:
        """Return the request's body. Errors: InvalidArgument."""
        body = bytearray()
        while isinstance(event := self._read_event(), h11.Data):
            body += event.data
            if len(body) > max_bytes:
                raise InvalidArgument(f"the request's body is larger than {max_bytes} bytes")
        return bytes(body)

    def respond(self, response: DashboardResponse) -> None:
        """Send a response in one write."""
        status, headers = response.status, list(response.headers)
        if status != HTTPStatus.NO_CONTENT:
            headers.append(("Content-Length", str(len(response.body))))
        self._send(
            h11.Response(status_code=status, headers=headers, reason=responses.get(status, "")),
            h11.Data(b"" if self._method == "HEAD" else response.body),
            h11.EndOfMessage(),
        )

    def accept_websocket(self, request: BrowserRequest) -> BrowserWebSocket:
        """Complete a WebSocket's handshake. Errors: InvalidArgument."""
        headers = build_handshake_headers(request.method, request.headers)
        self.read_body(0)
        status = HTTPStatus.SWITCHING_PROTOCOLS
        self._send(
            h11.InformationalResponse(status_code=status, headers=headers, reason=status.phrase)
        )
        return BrowserWebSocket(self._socket, self._http.trailing_data[0])

    def _read_event(self) -> object:
        try:
            while (event := self._http.next_event()) is h11.NEED_DATA:
                self._http.receive_data(self._socket.recv(_CHUNK_BYTES))
        except h11.RemoteProtocolError as error:
            # The library's message quotes the request, which may include the cookie.
            raise InvalidArgument("the request is not valid HTTP/1.1, or is too large") from error
        return event

    def _send(self, *events: h11.Event) -> None:
        self._socket.sendall(b"".join(self._http.send(event) or b"" for event in events))
