"""Serve the API at a TCP port that opens and closes while the daemon runs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from starlette.types import ASGIApp, Receive, Scope, Send

from agent.api_port.saved import ServerIdentity
from skep.api.http.listeners import CannotListen, listen_on_port
from skep.api.http.server import ApiServer
from skep.api.http.server_tls import GetAuthority, LoginTls

_STREAM_GRACE_S: Final = 1.0


class PortListener:
    """The port's sockets and server.

    add_dashboard:  wraps the API with the dashboard. It is called when that is first needed.
    """

    def __init__(
        self,
        api: ASGIApp,
        add_dashboard: Callable[[ASGIApp], ASGIApp],
        headers: list[tuple[bytes, bytes]],
        get_authority: GetAuthority,
    ) -> None:
        self._api = self._app = api
        self._add_dashboard = add_dashboard
        self._headers = headers
        self._get_authority = get_authority
        self._tls = LoginTls()
        self._server: ApiServer | None = None
        self._port = 0

    async def serve(self, port: int, identity: ServerIdentity, *, has_dashboard: bool) -> None:
        """Open the port, or change its settings. Open connections last unless the port changes.

        Errors:  CannotListen; the previous port then stays open.
        """
        try:
            self._tls.set_certificate(identity.signed.certificate.encode(), identity.key.encode())
        except OSError as error:
            raise CannotListen(f"cannot use the port's certificate: {error}") from error
        if has_dashboard == (self._app is self._api):
            self._app = self._add_dashboard(self._api) if has_dashboard else self._api
        if port != self._port:
            listeners = listen_on_port(port, self._tls)
            await self.close()
            self._server = ApiServer(self._handle, listeners, self._headers)
            self._port = port
            await self._server.start(self._get_authority)

    async def close(self) -> None:
        """Close the port and its connections."""
        if self._server is not None:
            server, self._server, self._port = self._server, None, 0
            await server.stop(_STREAM_GRACE_S)

    def _handle(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        return self._app(scope, receive, send)
