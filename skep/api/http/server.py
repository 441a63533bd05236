"""The HTTP server: serves one ASGI application on several listeners in one event loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import structlog
from starlette.types import ASGIApp

from skep.api.http.framing import ServerState
from skep.api.http.listeners import Listener
from skep.api.http.principals import FROM_DAEMON_SOCKET_KEY
from skep.api.http.protocol import HijackProtocol
from skep.api.http.server_tls import GetAuthority, TlsSource
from skep.api.http.tls import TlsProtocol
from skep.api.http.unauthenticated import ON_AUTHENTICATED_KEY, UnauthenticatedConnections
from skep.api.http.uvicorn_connection import Uvicorn
from skep.process.accept_loop import AcceptLoop

log = structlog.get_logger(__name__)

BACKLOG: Final = 1024


class Acceptor:
    """Creates a protocol instance for each accepted connection, until `close` is called."""

    def __init__(
        self, listening: socket.socket, create_protocol: Callable[[], asyncio.Protocol]
    ) -> None:
        self._create_protocol = create_protocol
        self._loop = asyncio.get_running_loop()
        self._connecting: set[asyncio.Task[None]] = set()
        listening.listen(BACKLOG)
        self._accept_loop = AcceptLoop(listening, self._on_connection, _log_error)

    async def close(self) -> None:
        """Close the listening socket; wait until all accepted connections are set up."""
        self._accept_loop.close()
        if self._connecting:
            await asyncio.wait(self._connecting)

    def _on_connection(self, connection: socket.socket) -> None:
        task = self._loop.create_task(self._connect(connection))
        self._connecting.add(task)
        task.add_done_callback(self._connecting.discard)

    async def _connect(self, connection: socket.socket) -> None:
        try:
            if connection.family != socket.AF_UNIX:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await self._loop.connect_accepted_socket(self._create_protocol, connection)
        except OSError:  # the client has reset the connection
            connection.close()


def _log_error(error: OSError) -> None:
    log.warning("api.accept_failed", error=error.strerror)


class ApiServer:
    """Accepts connections on the listeners between `start` and `stop`."""

    def __init__(
        self,
        app: ASGIApp,
        listeners: Sequence[Listener],
        headers: list[tuple[bytes, bytes]],
        *,
        is_behind_daemon: bool = False,
    ) -> None:
        """Create the server.

        is_behind_daemon:  accept the principals that the daemon reports for its clients.
        """
        self._request_state = {FROM_DAEMON_SOCKET_KEY: True} if is_behind_daemon else {}
        self._listeners = listeners
        self.tls = next(filter(None, (listener.tls for listener in listeners)), None)
        """The TLS settings shared by all TLS listeners; None if there are none."""
        self._unauthenticated = UnauthenticatedConnections()
        self._acceptors: list[Acceptor] = []
        self._site = ServerState(app, Uvicorn(headers), set())

    async def start(self, get_authority: GetAuthority = lambda: None) -> None:
        """Start accepting connections on every listener. TLS ports also trust the users' CA."""
        if self.tls is not None:
            self.tls.start(get_authority)
        for listener in self._listeners:
            factory = partial(self._create_protocol, listener.tls)
            self._acceptors.append(Acceptor(listener.socket, factory))

    async def stop(self, grace_s: float = 5.0) -> None:
        """Stop accepting, let requests finish within `grace_s`, then cancel them.

        Long-lived streams (events, followed logs, attach) always use up the grace period, so keep
        it short.
        """
        for listener in self._listeners:
            listener.unlink()
        await self._stop_accepting()
        for connection in list(self._site.connections):
            connection.shutdown()
        if tasks := self._site.uvicorn.tasks:
            await asyncio.wait(tasks, timeout=grace_s)
        if tasks := self._site.uvicorn.tasks:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks, timeout=grace_s)
        for connection in list(self._site.connections):
            connection.transport.close()
        if self.tls is not None:
            await self.tls.stop()

    async def _stop_accepting(self) -> None:
        for acceptor in self._acceptors:
            await acceptor.close()

    def _create_protocol(self, tls: TlsSource | None) -> asyncio.Protocol:
        request_state: dict[str, object] = {**self._request_state}
        http = HijackProtocol(self._site, request_state)
        if tls is None:
            return http
        context = tls.get_context()
        if context.verify_mode != ssl.CERT_OPTIONAL:  # no access policy: TLS alone authenticates
            return TlsProtocol(context, http)
        protocol = TlsProtocol(context, http, self._unauthenticated)
        request_state[ON_AUTHENTICATED_KEY] = partial(self._unauthenticated.discard, protocol)
        return protocol
