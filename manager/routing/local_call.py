"""Call the HTTP application in-process, for forwarded requests and internal API calls."""

from __future__ import annotations

import asyncio

from starlette.types import ASGIApp, Message, Scope

from manager.raft.leadership import ApiRequest, ApiResponse
from skep.api.http.principals import PRINCIPAL_KEY

FORWARDED_KEY = "forwarded"
"""Set in the scope's state if another manager has forwarded the request."""
IS_STALE_KEY = "is_stale"
"""Set in the scope's state if a read is served without a leader."""


async def serve_local(
    app: ASGIApp, request: ApiRequest, state: dict[str, object] | None = None
) -> ApiResponse:
    """Serve a request as if it had arrived on the API socket. `state` is added to its scope."""
    call = _AsgiCall(request.body)
    await app(_build_scope(request, state or {}), call.receive, call.send)
    if (task := asyncio.current_task()) is not None and task.cancelling():
        raise asyncio.CancelledError  # the app swallowed the cancellation as a client disconnect
    return call.response()


class _AsgiCall:
    """The ASGI `receive` and `send` callables of one request; collects the response."""

    def __init__(self, body: bytes) -> None:
        self._body = body
        self._status = 500
        self._headers: tuple[tuple[bytes, bytes], ...] = ()
        self._chunks: list[bytes] = []

    async def receive(self) -> Message:
        return {"type": "http.request", "body": self._body, "more_body": False}

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._status = message["status"]
            self._headers = tuple(message.get("headers", ()))
        else:
            self._chunks.append(message.get("body", b""))

    def response(self) -> ApiResponse:
        return ApiResponse(self._status, self._headers, b"".join(self._chunks))


def _build_scope(request: ApiRequest, state: dict[str, object]) -> Scope:
    return {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "scheme": "http",
        "method": request.method,
        "path": request.path,
        "raw_path": request.path.encode(),
        "root_path": "",
        "query_string": request.query,
        "headers": list(request.headers),
        "client": None,
        "server": None,
        "state": {**state, PRINCIPAL_KEY: request.principal},
    }
