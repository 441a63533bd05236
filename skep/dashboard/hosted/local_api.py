"""Call this process's API on behalf of a browser, as if a TCP client had sent the request.

A call enters at the top of the API's middleware, with the browser's address and the session's
token. The browser's certificate, cookies and Authorization header never reach the API.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Final, TypeVar

import msgspec
from msgspec import Struct
from starlette.types import ASGIApp, Message, Receive, Scope

from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.table import OPERATIONS
from skep.api.errors import Internal, SkepError
from skep.api.http.bodies import replay_body
from skep.api.http.hijack import CONNECTION_EXTENSION, Duplex, get_connection
from skep.api.http.peers import identify_token
from skep.api.http.principals import PRINCIPAL_KEY, Header
from skep.dashboard.core.operations import ApiCall
from skep.dashboard.core.responses import BadGateway, DashboardResponse, render_api_response

T = TypeVar("T")

_BODY_HEADERS: Final = (b"content-length", b"content-type", b"transfer-encoding")
_OPERATIONS: Final = {operation.name: operation for operation in OPERATIONS}


class _ErrorBody(Struct):
    message: str


class CallRefused(SkepError):
    """The API returned an error response, which is relayed to the browser unchanged."""

    def __init__(self, response: DashboardResponse) -> None:
        try:
            super().__init__(msgspec.json.decode(response.body, type=_ErrorBody).message)
        except ValueError:
            super().__init__(f"the API responded with status {response.status}")
        self.http = response.status  # type: ignore[misc] # this status varies by instance
        self.response = response


class LocalConnection:
    """An in-memory `Connection` that buffers the response. Provides ASGI's `receive` and `send`."""

    wants_upgrade = False
    principal = Principal(PrincipalKind.UNAUTHENTICATED)  # the real principal is in the scope
    peer_certificate = b""
    peer_process = ""

    def __init__(self, disconnected: asyncio.Event) -> None:
        self.disconnected = disconnected
        self.status = 0
        self.is_aborted = False
        self._headers: dict[bytes, bytes] = {}
        self._chunks: list[bytes] = []

    async def receive(self) -> Message:
        """Wait for the disconnect, which follows the request's body."""
        await self.disconnected.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        """Collect the response's head, or a part of its body."""
        if message["type"] == "http.response.start":
            self.status, self._headers = message["status"], dict(message.get("headers", ()))
        else:
            self._chunks.append(message.get("body", b""))

    async def hijack(self, head: bytes) -> Duplex:
        """Refuse, since only a WebSocket can carry a raw stream."""
        raise Internal("the connection to this client cannot be hijacked")

    def abort(self) -> None:
        """Mark the response as incomplete."""
        self.is_aborted = True

    def get_response(self) -> DashboardResponse:
        """Return the collected response. Errors: CallRefused; BadGateway if it is incomplete."""
        if self.is_aborted or not self.status:
            raise BadGateway("the manager ended the request before its response was complete")
        delay = self._headers.get(b"retry-after", b"").decode("latin-1")
        response = render_api_response(self.status, b"".join(self._chunks), delay)
        if self.status >= HTTPStatus.BAD_REQUEST:
            raise CallRefused(response)
        return response


class LocalApi:
    """An in-process API client that acts for a browser. Errors: CallRefused, BadGateway."""

    def __init__(self, app: ASGIApp, scope: Scope, token: str = "") -> None:
        connection = get_connection(scope)
        assert connection is not None
        self.address: str = scope["client"][0]
        self._app = app
        self._scope = scope
        self._disconnected = connection.disconnected
        self._principal = (
            identify_token(token.encode(), self.address)
            if token
            else Principal(PrincipalKind.UNAUTHENTICATED, self.address, address=self.address)
        )

    def with_token(self, token: str) -> LocalApi:
        """Return a client that authenticates with a session token."""
        return LocalApi(self._app, self._scope, token)

    async def call(self, name: str, response_type: type[T], body: Struct | None = None) -> T:
        """Call an operation whose path has no parameters, and decode its response."""
        operation, connection = _OPERATIONS[name], LocalConnection(self._disconnected)
        content = b"" if body is None else msgspec.json.encode(body)
        await self.serve(ApiCall(operation, operation.path, ""), content, connection)
        return msgspec.json.decode(connection.get_response().body, type=response_type)

    async def forward(self, call: ApiCall, receive: Receive) -> DashboardResponse:
        """Forward the browser's request. The API reads the body only after authentication."""
        connection = LocalConnection(self._disconnected)
        headers = [header for header in self._scope["headers"] if header[0] in _BODY_HEADERS]
        await self._app(self._build_scope(call, headers, connection), receive, connection.send)
        return connection.get_response()

    async def serve(self, call: ApiCall, body: bytes, connection: LocalConnection) -> None:
        """Run a call with a JSON body, and send the response or error to `connection`."""
        headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body))]
        scope = self._build_scope(call, headers if body else [], connection)
        await self._app(scope, replay_body(body, connection.receive), connection.send)

    def _build_scope(
        self, call: ApiCall, headers: list[Header], connection: LocalConnection
    ) -> Scope:
        return {
            **self._scope,
            "method": call.operation.method,
            "path": call.path,
            "raw_path": call.raw_path.encode(),
            "query_string": call.query.encode(),
            "headers": [(b"user-agent", b"skep-dashboard"), *headers],
            "state": {**self._scope["state"], PRINCIPAL_KEY: self._principal},
            "extensions": {CONNECTION_EXTENSION: connection},
        }
