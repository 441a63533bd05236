"""Refuse TCP clients without a valid credential before their requests reach another process."""

from __future__ import annotations

import time
from typing import Final

from starlette.types import ASGIApp, Receive, Scope, Send

from api.access.control import AccessControl, PageNotFound
from api.access.failures import FailureLimiter
from api.access.operation import Reach
from api.access.principal import Principal, PrincipalKind
from api.access.table import find_operation
from api.errors import TooManyFailures
from api.http.principals import get_principal

_UNVERIFIED_BY_LISTENER: Final = frozenset(
    {PrincipalKind.UNAUTHENTICATED, PrincipalKind.TOKEN, PrincipalKind.LOGIN}
)


class AuthenticationGate:
    """ASGI middleware in front of the forwarders, which work before the access check.

    Without it, any client of the port could make a node read bodies, query registries and open
    tunnels. The process that serves a request still makes the decision.
    """

    def __init__(self, app: ASGIApp, access: AccessControl) -> None:
        self._app = app
        self._access = access
        self._failures = FailureLimiter()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request. Errors: Unauthenticated, TooManyFailures, PageNotFound."""
        if scope["client"] is not None:
            principal = get_principal(scope)
            if principal.kind in _UNVERIFIED_BY_LISTENER:
                await self._check(principal, scope["method"], scope["path"])
        await self._app(scope, receive, send)

    async def _check(self, principal: Principal, method: str, path: str) -> None:
        authorizer = self._access.authorizer
        if authorizer is None or authorizer.is_authenticated(principal):
            return
        match = find_operation(method, path)
        if match is None:
            raise PageNotFound
        if match[0].reach is Reach.PUBLIC:
            return
        if principal.kind is PrincipalKind.TOKEN:
            reason = "the token is revoked, expired or unknown"
            try:
                self._failures.count_failure(principal.address, reason, time.monotonic())
            except TooManyFailures as error:
                await self._access.record_refusal(principal, method, path, error)
                raise
        async with self._access.check(principal, method, path):
            pass  # the check raises the refusal, and records it
