"""The HTTP server of `skep dashboard`: validate browser requests, and route them."""

from __future__ import annotations

import socket
import time
from contextlib import suppress
from typing import Final

from skep.api.errors import NotFound, SkepError
from skep.client.dashboard.abort import AbortSignal
from skep.client.dashboard.http import BrowserConnection, BrowserRequest
from skep.client.dashboard.sessions import LoopbackSessions
from skep.client.dashboard.streams import WebSocketRelay
from skep.client.dashboard.upstream import UpstreamPool
from skep.dashboard.assets import load_file
from skep.dashboard.core.guards import check_loopback_host, check_same_origin
from skep.dashboard.core.operations import MAX_BODY_BYTES, resolve_call, resolve_stream
from skep.dashboard.core.responses import (
    DashboardResponse,
    render_api_response,
    render_error,
    render_json,
    render_no_content,
    render_redirect,
)
from skep.dashboard.core.routes import ROOT, Route, find_route
from skep.dashboard.core.sessions import (
    MAX_LOGIN_BYTES,
    NoDashboardSession,
    SessionCookie,
    SessionCreateRequest,
    SessionCreateResponse,
    SessionStatus,
    decode_login,
    read_session_key,
)
from skep.dashboard.core.streams import is_websocket

HOST: Final = "127.0.0.1"


class LoopbackDashboard:
    """The dashboard's HTTP server on a loopback port. Call `serve` in one thread per connection."""

    def __init__(self, upstream: UpstreamPool, name: str, port: int) -> None:
        """Create a server whose pages show `name` as the name of the cluster."""
        self._upstream = upstream
        self._name = name
        self._cookie = SessionCookie(port, is_tls=False)
        self._sessions = LoopbackSessions()

    def create_login_url(self, page: str) -> str:
        """Return a one-time login URL. The code is in the fragment, which browsers never send."""
        code = self._sessions.create_code(time.time())
        return f"http://{HOST}:{self._cookie.port}{ROOT}{page}#code={code}"

    def serve(self, sock: socket.socket) -> None:
        """Serve a connection, and close it."""
        with sock, suppress(OSError):
            connection = BrowserConnection(sock)
            for request in connection.read_requests():
                try:
                    check_loopback_host(request.headers)
                    route = find_route(request.method, request.path)
                    if not route.is_public:
                        check_same_origin(request.headers, is_tls=False)
                    if route is Route.API and is_websocket(request.headers):
                        self._relay_stream(connection, request)
                    else:
                        connection.respond(self._handle(route, connection, request))
                except SkepError as error:
                    connection.respond(render_error(error))

    def close(self) -> None:
        """Close all connections to the daemon, so that no ssh process outlives the command."""
        self._sessions.close()
        self._upstream.close()

    def _handle(
        self, route: Route, connection: BrowserConnection, request: BrowserRequest
    ) -> DashboardResponse:
        match route:
            case Route.REDIRECT:
                return render_redirect()
            case Route.FILE:
                return load_file(request.path, request.headers)
            case Route.SESSION_INSPECT:
                is_logged_in = self._find_session(request) is not None
                return render_json(SessionStatus("loopback", self._name, is_logged_in))
            case Route.LOGIN:
                login = decode_login(connection.read_body(MAX_LOGIN_BYTES), SessionCreateRequest)
                cookie, key = self._sessions.log_in(login.token, time.time())
                return render_json(SessionCreateResponse(key), self._cookie.set(cookie))
            case Route.PROVIDER_LOGIN:
                raise NotFound("`skep dashboard` has no single sign-on: use `skep login`")
            case Route.LOGOUT:
                if session := self._find_session(request):
                    session.abort()
                return render_no_content(self._cookie.delete())
            case Route.API:
                return self._call_api(connection, request)

    def _call_api(
        self, connection: BrowserConnection, request: BrowserRequest
    ) -> DashboardResponse:
        session = self._require_session(request)
        call = resolve_call(request.method, request.path, request.query)
        body = connection.read_body(MAX_BODY_BYTES)
        with self._upstream.open(call, body, session) as (_, response):
            retry_after = response.getheader("Retry-After", "")
            return render_api_response(response.status, response.read(), retry_after)

    def _relay_stream(self, connection: BrowserConnection, request: BrowserRequest) -> None:
        relay = WebSocketRelay(connection.accept_websocket(request))
        try:
            session = self._require_session(request)
            call = resolve_stream(request.path, request.query)
        except SkepError as error:
            relay.refuse(error)
        else:
            relay.run(self._upstream, call, session)

    def _find_session(self, request: BrowserRequest) -> AbortSignal | None:
        headers = request.headers
        return self._sessions.find(self._cookie.read(headers), read_session_key(headers))

    def _require_session(self, request: BrowserRequest) -> AbortSignal:
        if session := self._find_session(request):
            return session
        raise NoDashboardSession
