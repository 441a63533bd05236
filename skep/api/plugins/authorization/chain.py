"""Authorize each request, and then its response, with all authorization plugins."""

from __future__ import annotations

import asyncio
import ssl
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Final

from msgspec.structs import replace
from starlette.requests import Request
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access.control import AccessControl
from skep.api.access.identity import AccessSource, identify
from skep.api.access.operation import Operation
from skep.api.access.principal import Principal
from skep.api.access.table import find_operation
from skep.api.errors import PermissionDenied, SkepError, Unauthenticated
from skep.api.http.bodies import (
    INLINE_LIMIT_BYTES,
    build_json_decoder,
    is_json_type,
    read_json,
    replay_body,
)
from skep.api.http.held_response import MAX_HELD_BYTES, HeldResponse
from skep.api.http.hijack import get_connection
from skep.api.http.principals import get_principal
from skep.api.plugins.authorization.core.messages import (
    UPLOADS,
    AuthorizationRequest,
    AuthorizationResponse,
    build_uri,
    describe_user,
    has_ports,
    may_show_response,
    prepare_request_body,
    redact_headers,
)
from skep.api.plugins.client import PluginClient
from skep.api.plugins.discovery import PluginDirectories, PluginError
from skep.process.printable import sanitize_line

_REQUEST_METHOD: Final = "AuthZPlugin.AuthZReq"
_RESPONSE_METHOD: Final = "AuthZPlugin.AuthZRes"
TIMEOUT_S: Final = 10.0
# A plugin may call back into the daemon while it authorizes a request. Those nested requests must
# be authorized too, so they also count against this limit.
_MAX_CONCURRENT_CALLS: Final = 256

_Plugins = Mapping[str, PluginClient]

_decode_decision = build_json_decoder(AuthorizationResponse)


class DeniedByPlugin(PermissionDenied):
    """A plugin has denied a request or its response. The message matches Docker's."""

    def __init__(self, plugin: str, reason: str) -> None:
        SkepError.__init__(self, f"authorization denied by plugin {plugin}: {reason}")


class PluginFailed(SkepError):
    """A plugin failed to return a decision, so the request is refused: 500, as in Docker."""

    def __init__(self, plugin: str, method: str, reason: str) -> None:
        super().__init__(f"plugin {plugin} failed with error: {method}: {reason}")


class PluginGate:
    """ASGI middleware that calls the configured plugins in order, before and after `app`.

    It must run before the middleware that forwards requests, so that plugins see every request.
    get_names: returns the plugin names, which may change when the settings are reloaded.
    """

    def __init__(
        self,
        app: ASGIApp,
        get_names: Callable[[], tuple[str, ...]],
        access: AccessControl,
        users: AccessSource,
        directories: PluginDirectories | None = None,
    ) -> None:
        self._app = app
        self._get_names = get_names
        self._access = access
        self._users = users
        self._directories = directories
        self._names: tuple[str, ...] = ()
        self._plugins: _Plugins = {}

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: DeniedByPlugin, PluginFailed, and those of `read_json`."""
        if (names := self._get_names()) != self._names:
            directories = self._directories or PluginDirectories()
            self._names = names
            self._plugins = {
                name: PluginClient(name, "authz", directories, TIMEOUT_S, _MAX_CONCURRENT_CALLS)
                for name in names
            }
        if not names:
            return self._app(scope, receive, send)
        # Use the same plugins for a request and its response, even across a settings reload.
        return self._serve(self._plugins, scope, receive, send)

    async def _serve(self, plugins: _Plugins, scope: Scope, receive: Receive, send: Send) -> None:
        match = find_operation(scope["method"], scope["path"])
        operation = None if match is None else match[0]
        body = b""
        if operation is None or operation.name not in UPLOADS:
            # This also rejects form bodies, whose parameters the plugins would not see.
            body = await read_json(Request(scope, receive), has_ports=has_ports(operation))
            receive = replay_body(body, receive)
        request = await self._build_request(scope, operation, body)
        await self._authorize(plugins, scope, _REQUEST_METHOD, request)

        async def authorize_response() -> None:
            await self._authorize(
                plugins, scope, _RESPONSE_METHOD, _add_response(request, operation, response)
            )

        response = HeldResponse(send, authorize_response)
        try:
            await response.serve(self._app, scope, receive)
        except SkepError as error:
            if not response.is_stream:
                with suppress(SkepError):  # notify the plugins, but ignore their decision
                    failed = replace(request, ResponseStatusCode=error.http)
                    await _call_plugins(plugins, _RESPONSE_METHOD, failed)
            raise
        if not response.is_stream:
            await authorize_response()
        await response.release()

    async def _build_request(
        self, scope: Scope, operation: Operation | None, body: bytes
    ) -> AuthorizationRequest:
        if len(body) > INLINE_LIMIT_BYTES:
            body = await asyncio.to_thread(prepare_request_body, operation, body)
        elif body:
            body = prepare_request_body(operation, body)
        principal, connection = get_principal(scope), get_connection(scope)
        user, method = describe_user(principal, self._find_login_name(principal))
        certificate = b"" if connection is None else connection.peer_certificate
        pem = ssl.DER_cert_to_PEM_cert(certificate).encode()
        version = scope["state"]["api_version"]
        return AuthorizationRequest(
            User=user,
            UserAuthNMethod=method,
            RequestMethod=scope["method"],
            RequestUri=build_uri(
                scope.get("raw_path"), version, scope["path"], scope["query_string"]
            ),
            RequestBody=body,
            RequestHeaders=redact_headers(scope["headers"]),
            RequestPeerCertificates=[pem] if certificate and user else [],
        )

    def _find_login_name(self, principal: Principal) -> str:
        try:
            return identify(principal, self._users, time.time()).user
        except Unauthenticated:
            return ""

    async def _authorize(
        self, plugins: _Plugins, scope: Scope, method: str, request: AuthorizationRequest
    ) -> None:
        """Check that all plugins allow the request; otherwise record the refusal and raise it."""
        try:
            await _call_plugins(plugins, method, request)
        except SkepError as error:
            principal = get_principal(scope)
            await self._access.record_refusal(principal, scope["method"], scope["path"], error)
            raise


async def _call_plugins(plugins: _Plugins, method: str, request: AuthorizationRequest) -> None:
    for name, plugin in plugins.items():
        try:
            decision: AuthorizationResponse = await plugin.call(method, request, _decode_decision)
        except PluginError as error:
            raise PluginFailed(name, method, error.message) from error
        if not decision.Allow:
            raise DeniedByPlugin(name, sanitize_line(decision.Msg))


def _add_response(
    request: AuthorizationRequest, operation: Operation | None, response: HeldResponse
) -> AuthorizationRequest:
    headers = redact_headers(response.headers)
    is_json = is_json_type(headers.get("Content-Type", ""))
    includes_body = (
        is_json and may_show_response(operation) and len(response.body) <= MAX_HELD_BYTES
    )
    return replace(
        request,
        ResponseStatusCode=response.status,
        ResponseHeaders=headers,
        ResponseBody=response.body if includes_body else b"",
    )
