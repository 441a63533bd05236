"""Serve the restricted API socket of a container, with one principal and a connection limit."""

from __future__ import annotations

import asyncio
import socket
from typing import Final

from starlette.types import ASGIApp

from skep.api.access.principal import Principal
from skep.api.http.listeners import Listener
from skep.api.http.protocol import HijackProtocol
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import TlsSource

MAX_CONNECTIONS: Final = 64

_REFUSAL_BODY: Final = (
    b'{"message":"a limited socket has at most %d connections: close some"}\n' % MAX_CONNECTIONS
)
_REFUSAL: Final = (
    b"HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\nConnection: close\r\n"
    b"Content-Length: %d\r\n\r\n%b" % (len(_REFUSAL_BODY), _REFUSAL_BODY)
)


class LimitedSocketServer(ApiServer):
    """Serves a Unix socket whose requests all come from `principal`, whatever the peer's uid."""

    def __init__(
        self,
        app: ASGIApp,
        sock: socket.socket,
        headers: list[tuple[bytes, bytes]],
        principal: Principal,
    ) -> None:
        super().__init__(app, [Listener(sock)], headers)
        self._principal = principal
        # Tracked separately, since `ServerState.connections` omits hijacked connections.
        self._connections: list[HijackProtocol] = []

    async def abort(self) -> None:
        """Stop accepting connections, and abort all open connections immediately."""
        await self._stop_accepting()
        for connection in self._connections:
            if hasattr(connection, "transport"):  # unset if the client disconnected before setup
                connection.abort()

    def _create_protocol(self, tls: TlsSource | None) -> asyncio.Protocol:
        self._connections = [c for c in self._connections if not c.disconnected.is_set()]
        if len(self._connections) >= MAX_CONNECTIONS:
            return _TooManyConnectionsProtocol()
        connection = HijackProtocol(self._site, {}, fixed_principal=self._principal)
        self._connections.append(connection)
        return connection


class _TooManyConnectionsProtocol(asyncio.Protocol):
    """Responds with 429 to a connection over the limit, without reading the request."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.write(_REFUSAL)  # type: ignore[attr-defined] # BaseTransport has no `write`
        transport.close()
