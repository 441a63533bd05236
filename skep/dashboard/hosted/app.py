"""Serve /dashboard on TLS connections, and block browser requests to the rest of the API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog
from starlette.requests import ClientDisconnect, Request
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access.operation import Transfer
from skep.api.errors import Forbidden, SkepError, Unavailable
from skep.api.http.authentication import read_public_body
from skep.api.http.bodies import BufferedResponse, get_header
from skep.api.http.hijack import get_connection
from skep.api.http.websocket import WebSocketResponse, check_handshake
from skep.dashboard.assets import load_file
from skep.dashboard.core.guards import RequestHeaders, check_same_origin, collect_headers
from skep.dashboard.core.operations import resolve_call, resolve_stream
from skep.dashboard.core.responses import (
    SECURITY_HEADERS,
    DashboardResponse,
    render_error,
    render_redirect,
)
from skep.dashboard.core.routes import ROOT, Route, find_route
from skep.dashboard.core.sessions import MAX_LOGIN_BYTES
from skep.dashboard.core.streams import EXEC_START_BODY, SUBPROTOCOL, check_subprotocol
from skep.dashboard.hosted.local_api import CallRefused, LocalApi
from skep.dashboard.hosted.sessions import BrowserSession
from skep.dashboard.hosted.single_sign_on import SingleSignOn
from skep.dashboard.hosted.streams import StreamConnection

log = structlog.get_logger(__name__)


class HostedDashboard:
    """ASGI middleware that serves the dashboard in front of the API.

    `has_policy`, `is_locked` and `is_manager` are callbacks that report the node's current state.
    """

    def __init__(
        self,
        api: ASGIApp,
        *,
        has_policy: Callable[[], bool],
        is_locked: Callable[[], bool],
        is_manager: Callable[[], bool] = lambda: True,
    ) -> None:
        self._api = api
        self._has_policy = has_policy
        self._is_locked = is_locked
        self._is_manager = is_manager
        self._sign_on = SingleSignOn()
        try:
            self._check_available()
        except Unavailable as error:
            # Log the reason here: without an access policy, a browser's TLS handshake may fail
            # before it can be shown an error.
            log.warning("dashboard.unavailable", reason=error.message)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request."""
        # Detect browsers by Sec-Fetch-Site. Requests for links and images have no Origin header,
        # but the browser still sends its client certificate with them.
        should_intercept = scope["scheme"] == "https" and (
            _is_for_dashboard(scope) or get_header(scope, b"sec-fetch-site")
        )
        return (self._serve if should_intercept else self._api)(scope, receive, send)

    async def _serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        connection = get_connection(scope)
        assert connection is not None
        try:
            response = await self._respond(Request(scope, receive))
            if isinstance(response, WebSocketResponse):
                await response(scope, receive, send)
                return
        except (ClientDisconnect, ConnectionError, asyncio.CancelledError):  # see `ApiMiddleware`
            connection.abort()
            return
        except SkepError as error:
            response = error.response if isinstance(error, CallRefused) else render_error(error)
        headers = [(name.lower().encode(), value.encode()) for name, value in response.headers]
        await BufferedResponse(response.status, headers, response.body)(scope, receive, send)

    async def _respond(self, request: Request) -> DashboardResponse | WebSocketResponse:
        if not _is_for_dashboard(request.scope):
            raise Forbidden(f"requests from web pages are refused outside {ROOT}")
        self._check_available()
        path, headers = _get_target(request)[0], collect_headers(request.scope["headers"])
        route = find_route(request.method, path)
        if route is Route.REDIRECT:
            return render_redirect()
        if route is Route.FILE:
            return await asyncio.to_thread(load_file, path, headers)
        check_same_origin(headers, is_tls=True)
        session = BrowserSession(LocalApi(self._api, request.scope), headers, self._sign_on)
        if route is not Route.API:
            return await _serve_session(route, request, session)
        if "sec-websocket-key" in headers:  # the server has removed the Upgrade header
            return _open_stream(request, headers, session)
        api = session.get_user_api()
        call = resolve_call(request.method, *_get_target(request))
        return await api.forward(call, request.receive)

    def _check_available(self) -> None:
        if self._is_locked():
            raise Unavailable("this manager is locked: run `docker swarm unlock` on it")
        if not self._is_manager():
            raise Unavailable("this node is not a swarm manager: open the dashboard of a manager")
        if not self._has_policy():
            raise Unavailable(
                "the dashboard needs a login, but this cluster has no access policy: set one with "
                "`skep access apply`, or run `skep dashboard` on your own machine"
            )


def _is_for_dashboard(scope: Scope) -> bool:
    if scope["path"] == "/":
        return "text/html" in get_header(scope, b"accept")
    return f"{scope['path']}/".startswith(ROOT)


async def _serve_session(
    route: Route, request: Request, session: BrowserSession
) -> DashboardResponse:
    if route is Route.SESSION_INSPECT:
        return await session.inspect()
    if route is Route.LOGOUT:
        return await session.log_out()
    body = await read_public_body(request, MAX_LOGIN_BYTES)
    return await (session.log_in if route is Route.LOGIN else session.begin_sign_on)(body)


def _open_stream(
    request: Request, headers: RequestHeaders, session: BrowserSession
) -> WebSocketResponse:
    check_subprotocol(headers)

    async def call_api(connection: StreamConnection) -> None:
        api, call = session.get_user_api(), resolve_stream(*_get_target(request))
        connection.accepts_input = is_exec = call.operation.transfer is Transfer.HIJACK
        await api.serve(call, EXEC_START_BODY if is_exec else b"", connection)

    response_headers = [*SECURITY_HEADERS, ("Sec-WebSocket-Protocol", SUBPROTOCOL)]
    return WebSocketResponse(
        lambda socket: StreamConnection(socket).run(call_api),
        check_handshake(request),
        header_lines="".join(f"{name}: {value}\r\n" for name, value in response_headers),
    )


def _get_target(request: Request) -> tuple[str, str]:
    """Return the path and the query, both still encoded."""
    scope = request.scope
    return scope["raw_path"].decode("latin-1"), scope["query_string"].decode("latin-1")
