"""The HTTP server: serves one ASGI application on several listeners in one event loop."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Sequence
from functools import partial

from starlette.types import ASGIApp

from skep.api.http.acceptor import Acceptor
from skep.api.http.framing import ServerSite
from skep.api.http.listeners import Listener
from skep.api.http.principals import BEHIND_DAEMON_KEY
from skep.api.http.protocol import HijackProtocol
from skep.api.http.server_tls import GetAuthority, ServerTls
from skep.api.http.tls import TlsProtocol
from skep.api.http.unauthenticated import ON_AUTHENTICATED_KEY, UnauthenticatedConnections
from skep.api.http.uvicorn_connection import Uvicorn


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
        self._request_state = {BEHIND_DAEMON_KEY: True} if is_behind_daemon else {}
        self._listeners = listeners
        self.tls = next(filter(None, (listener.tls for listener in listeners)), None)
        """The TLS settings shared by all TLS listeners; None if there are none."""
        self._unauthenticated = UnauthenticatedConnections()
        self._acceptors: list[Acceptor] = []
        self._site = ServerSite(app, Uvicorn(headers), set())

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

    def _create_protocol(self, tls: ServerTls | None) -> asyncio.Protocol:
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
