"""The daemon's ASGI application, and the middleware for API versions and Docker's error bodies."""

from __future__ import annotations

import asyncio
import ipaddress
import re
import socket
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from types import SimpleNamespace
from urllib.parse import quote

import msgspec
import structlog
from starlette.requests import ClientDisconnect
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from skep.api.access.control import ALLOW_ALL, AccessControl, PageNotFound
from skep.api.access.operation import Transfer
from skep.api.errors import Forbidden, Overloaded, PermissionDenied, SkepError, TooManyFailures
from skep.api.http.access_middleware import AccessMiddleware
from skep.api.http.authentication import AuthenticationGate
from skep.api.http.bodies import BufferedResponse, EmptyResponse, EncodedJsonResponse
from skep.api.http.dispatch import Dispatcher
from skep.api.http.hijack import get_connection
from skep.api.http.principals import get_access_request
from skep.api.http.routing import Router
from skep.api.versions import CURRENT, format_version, split_version

log = structlog.get_logger(__name__)

_SLASHES = re.compile(r"/{2,}")
_DOT_SEGMENT = re.compile(r"/\.(?=/|\Z)")
_RIGHTS_CHANGED = "the user's rights changed before the response began"


class Api:
    """The daemon's application, with Docker's error format, API versions and the access check.

    Callers include the routers, and set their dependencies on `state` (`<feature>_env`).
    """

    def __init__(self, access: AccessControl) -> None:
        self.access = access
        self.state = SimpleNamespace()
        self._dispatcher = Dispatcher()
        self._forwarders: list[Callable[[ASGIApp], ASGIApp]] = []
        self._middleware_stack: ASGIApp | None = None

    def include_router(self, router: Router) -> None:
        """Add a router's routes. If a route is registered twice, the first registration wins."""
        for route in router.routes:
            self._dispatcher.add(route)

    def add_forwarder(self, wrap: Callable[[ASGIApp], ASGIApp]) -> None:
        """Add a middleware that may forward requests to another process.

        Forwarders run last-added first, before the access check, which the serving process does.
        """
        self._forwarders.append(wrap)

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request."""
        if self._middleware_stack is None:
            self._middleware_stack = self._build_middleware_stack()
        scope["app"] = self
        return self._middleware_stack(scope, receive, send)

    def _build_middleware_stack(self) -> ASGIApp:
        """Wrap the dispatcher in the access check, the forwarders and `ApiMiddleware`."""
        app: ASGIApp = AccessMiddleware(self._dispatcher, self.access)
        for wrap in self._forwarders:
            app = wrap(app)
        if self.access is not ALLOW_ALL:
            app = AuthenticationGate(app, self.access)
        return ApiMiddleware(app)


def build_default_headers(version: str) -> list[tuple[bytes, bytes]]:
    """Return the headers that a daemon of this version adds to every response."""
    return [
        (b"Api-Version", format_version(CURRENT).encode()),
        (b"Docker-Experimental", b"false"),
        (b"Ostype", b"linux"),
        (b"Server", f"Skep/{version} (linux)".encode()),
    ]


class ApiMiddleware:
    """Removes the version from the path, and converts errors to Docker's error bodies."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request; never raises.

        The task is cancelled at server shutdown, or when the user's access is revoked. Cancellation
        closes the connection unless an error can still be sent, and is not propagated.
        """
        if scope["type"] != "http":
            return
        started = False

        def tracking_send(message: Message) -> Awaitable[None]:
            nonlocal started
            started = True
            return send(message)

        try:
            app = _preprocess(scope) or self._app
            await app(scope, receive, tracking_send)
        except (ClientDisconnect, ConnectionError):
            _abort_connection(scope)
        except asyncio.CancelledError:
            if not started and _is_revoked_download(scope):
                await _render_error(PermissionDenied(_RIGHTS_CHANGED))(scope, receive, send)
            else:
                _abort_connection(scope)
        except Exception as error:
            if isinstance(error, SkepError):
                failure = error
            else:
                log.exception("request.failed", method=scope["method"], path=scope["path"])
                failure = SkepError(f"internal error: {type(error).__name__}: {error}")
            if started:
                _abort_connection(scope)
            else:
                await _render_error(failure)(scope, receive, send)


def _preprocess(scope: Scope) -> BufferedResponse | None:
    """Normalize the path and extract the API version. A returned response bypasses routing."""
    if scope["client"] is not None:
        _reject_browser_request(scope)
    path: str = scope["path"]
    if "/." in path and _DOT_SEGMENT.search(path):
        return _redirect_to_clean_path(path, scope["query_string"])
    if "//" in path:
        path = _SLASHES.sub("/", path)
    if path.endswith("\n"):
        raise PageNotFound  # `$` in a route's regex would match before the newline
    # All requests of a connection share its state, so give each a copy.
    version, path = split_version(path)
    scope["path"] = path.rstrip("/") or "/"
    scope["state"] = {**scope.get("state", {}), "api_version": version}
    return EmptyResponse(200) if scope["method"] == "OPTIONS" else None


def _redirect_to_clean_path(path: str, query: bytes) -> BufferedResponse:
    """Redirect to the path without `.` segments, as Go does; `..` is never resolved."""
    location = quote("/" + _DOT_SEGMENT.sub("", path).lstrip("/"), safe="/:@").encode()
    if query:
        location += b"?" + query
    return BufferedResponse(301, [(b"location", location)], b"")


def _reject_browser_request(scope: Scope) -> None:
    """Reject TCP requests that a web page could have sent (CSRF and DNS rebinding).

    Cross-origin requests carry an Origin header. With DNS rebinding, the Host header is the
    attacker's domain, which always contains a dot.
    """
    host = b""
    for name, value in scope["headers"]:
        if name == b"origin":
            raise Forbidden("requests from web pages are refused (Origin header)")
        if name == b"host":
            host = value
    if scope["scheme"] != "https" and not _is_local_host(host.decode("latin-1")):
        raise Forbidden(
            f"the Host header ({host.decode('latin-1')[:128]}) is not a name of this host; "
            "use its address, or TLS"
        )


def _is_local_host(host: str) -> bool:
    name = re.sub(r":[0-9]*$", "", host).strip("[]").lower()
    if "." not in name and ":" not in name:
        return True
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return name.endswith(".localhost") or name == socket.gethostname().lower()
    return True


def _render_error(error: SkepError) -> BufferedResponse:
    if error.http == HTTPStatus.NOT_MODIFIED:
        return EmptyResponse(error.http)
    content = msgspec.json.encode({"message": error.message}) + b"\n"
    response = EncodedJsonResponse(content, error.http)
    if isinstance(error, TooManyFailures | Overloaded):
        response.headers["retry-after"] = str(error.retry_after_s)
    return response


def _is_revoked_download(scope: Scope) -> bool:
    """Return whether this is a streaming read whose user's access has been revoked.

    Such a read gets a 403. A write is aborted instead, since it may already have taken effect.
    """
    request = get_access_request(scope)
    if request is None or not request.is_revoked:
        return False
    return scope["method"] == "GET" and request.operation.transfer is Transfer.STREAM


def _abort_connection(scope: Scope) -> None:
    connection = get_connection(scope)
    if connection is not None:
        connection.abort()
