"""The server side of a WebSocket, over a blocking socket."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from wsproto.connection import Connection, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, TextMessage
from wsproto.utilities import LocalProtocolError, generate_accept_token

from skep.api.errors import InvalidArgument
from skep.dashboard.core.guards import RequestHeaders
from skep.dashboard.core.responses import SECURITY_HEADERS, Header
from skep.dashboard.core.streams import SUBPROTOCOL, check_subprotocol

_CHUNK_BYTES: Final = 16 << 10


def build_handshake_headers(method: str, headers: RequestHeaders) -> list[Header]:
    """Validate a handshake request, and return the response headers. Errors: InvalidArgument."""
    key = headers.get("sec-websocket-key")
    if method != "GET" or not key or headers.get("sec-websocket-version") != "13":
        raise InvalidArgument("invalid WebSocket handshake: it needs GET, a key and version 13")
    check_subprotocol(headers)
    return [
        *SECURITY_HEADERS,
        ("Connection", "Upgrade"),
        ("Upgrade", "websocket"),
        ("Sec-WebSocket-Accept", generate_accept_token(key.encode()).decode()),
        ("Sec-WebSocket-Protocol", SUBPROTOCOL),
    ]


class BrowserWebSocket:
    """An open WebSocket. One thread may read while another writes. Errors: OSError."""

    def __init__(self, sock: socket.socket, received: bytes) -> None:
        sock.settimeout(None)
        self._socket = sock
        self._protocol = Connection(ConnectionType.SERVER, trailing_data=received)
        self._send_lock = threading.Lock()
        self._received_close: CloseConnection | None = None

    def read_chunks(self) -> Iterator[bytes]:
        """Yield binary message fragments as they arrive, until the browser disconnects."""
        while True:
            for event in self._protocol.events():
                if isinstance(event, BytesMessage) and event.data:
                    yield bytes(event.data)
                elif isinstance(event, Ping):
                    self._send(event.response())
                elif isinstance(event, CloseConnection):  # also reports an invalid frame
                    self._received_close = event
                    return
            if not (data := self._socket.recv(_CHUNK_BYTES)):
                return
            self._protocol.receive_data(data)

    def send(self, data: str | bytes) -> None:
        """Send a message. Blocks if the browser is not reading."""
        self._send(TextMessage(data) if isinstance(data, str) else BytesMessage(data))

    def send_close(self, code: int) -> None:
        """Send a close frame. If the browser closed first, echo its close code."""
        with suppress(OSError):
            self._send(CloseConnection(self._received_close.code if self._received_close else code))

    def disconnect(self) -> None:
        """End the connection, and wake the thread that reads it."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def _send(self, event: Event) -> None:
        with self._send_lock:
            try:
                self._socket.sendall(self._protocol.send(event))
            except LocalProtocolError as error:
                raise ConnectionError("the WebSocket is closed") from error
