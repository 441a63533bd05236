"""Pass each HTTP request through the access check, in the process that serves it."""

from __future__ import annotations

from collections.abc import Awaitable
from functools import partial

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from skep.api.access.control import AccessControl
from skep.api.access.operation import Transfer
from skep.api.access.principal import Principal
from skep.api.access.request import AccessRequest
from skep.api.http.held_response import HeldResponse
from skep.api.http.principals import ACCESS_KEY, get_principal


class AccessMiddleware:
    """Authorizes each request before `app` serves it, and records its result."""

    def __init__(self, app: ASGIApp, access: AccessControl) -> None:
        self._app = app
        self._access = access

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: those of `AccessControl.check`, and of the route."""
        principal = get_principal(scope)
        if self._access.is_needed(principal, scope["path"]):
            return self._serve_checked(principal, scope, receive, send)
        scope["state"].setdefault(ACCESS_KEY, None)
        return self._app(scope, receive, send)

    async def _serve_checked(
        self, principal: Principal, scope: Scope, receive: Receive, send: Send
    ) -> None:
        check = self._access.check(principal, scope["method"], scope["path"], scope["query_string"])
        async with check as request:
            scope["state"][ACCESS_KEY] = request
            if (
                request is not None
                and request.target_object is not None
                and request.target_object.id
            ):
                scope["path"] = _replace_target(scope["path"], request, request.target_object.id)
            if request is not None and request.operation.transfer is Transfer.BUFFERED:
                receive = partial(self._receive_body, request, receive)
            if request is None or request.annotations is None:
                await self._app(scope, receive, send)
                return
            response = await self._serve_audited(request, scope, receive, send)
        # Respond only after the audit record is written, so every acknowledged request has one.
        await response.release()

    async def _receive_body(self, request: AccessRequest, receive: Receive) -> Message:
        """Reauthorize once the body is complete, since a client can delay it indefinitely."""
        message = await receive()
        authorizer = self._access.authorizer
        if authorizer is not None and not message.get("more_body"):
            authorizer.reauthorize(request)
        return message

    async def _serve_audited(
        self, request: AccessRequest, scope: Scope, receive: Receive, send: Send
    ) -> HeldResponse:
        recorder, audit = self._access.recorder, request.annotations
        assert recorder is not None
        assert audit is not None
        exchange = audit.exchange

        async def record_stream_start() -> None:
            exchange.status = response.status
            await recorder.record_stream_start(request)

        response = HeldResponse(send, record_stream_start)
        await response.serve(self._app, scope, receive)
        exchange.status, exchange.response = response.status, response.body
        exchange.is_truncated |= response.is_truncated
        return response


def _replace_target(path: str, request: AccessRequest, object_id: str) -> str:
    """Put the authorized object's id in the path, so that the route acts on no other object."""
    start = request.operation.path.index("{")
    return path[:start] + object_id + path[start + len(request.target) :]
