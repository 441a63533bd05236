"""Refuse TCP clients without a valid credential before their requests reach another process."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager
from typing import Final

from starlette.requests import ClientDisconnect, Request
from starlette.types import ASGIApp, Receive, Scope, Send

from skep.api.access.control import AccessControl, PageNotFound
from skep.api.access.failures import FailureLimiter
from skep.api.access.operation import AccessLevel
from skep.api.access.principal import Principal, PrincipalKind
from skep.api.access.table import find_operation
from skep.api.errors import TooManyFailures, Unauthenticated
from skep.api.http.bodies import read_body, replay_body
from skep.api.http.principals import get_principal
from skep.api.http.unauthenticated import ON_AUTHENTICATED_KEY

MAX_PUBLIC_BODY_BYTES: Final = 128 << 10
_BODY_TIMEOUT_S: Final = 30.0
_MAX_ACCEPTED_TOKENS: Final = 10_000
_UNVERIFIED_BY_LISTENER: Final = frozenset(
    {PrincipalKind.UNAUTHENTICATED, PrincipalKind.TOKEN, PrincipalKind.LOGIN}
)


class AuthenticationGate:
    """ASGI middleware that authenticates TCP clients before their requests are forwarded.

    Forwarding happens before the access check, so without this gate anyone who can reach the port
    could make a node read request bodies, query registries and open tunnels. The process that
    serves a request still authorizes it.
    """

    def __init__(self, app: ASGIApp, access: AccessControl) -> None:
        self._app = app
        self._access = access
        self._failures = FailureLimiter()
        self._accepted_tokens: set[Principal] = set()

    def __call__(self, scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
        """Serve one request. Errors: Unauthenticated, PageNotFound, BodyTooLarge."""
        return (self._app if scope["client"] is None else self._serve_tcp)(scope, receive, send)

    async def _serve_tcp(self, scope: Scope, receive: Receive, send: Send) -> None:
        principal, state = get_principal(scope), scope["state"]
        if principal.kind is PrincipalKind.TOKEN and principal not in self._accepted_tokens:
            await self._validate_token(principal, scope["method"], scope["path"])
        if self._is_unauthenticated(principal):
            self._accepted_tokens.discard(principal)
            await self._require_public(principal, scope["method"], scope["path"])
            # Read the body now, so that a slow client cannot tie up a connection to the manager.
            receive = replay_body(await read_public_body(Request(scope, receive)), receive)
        elif ON_AUTHENTICATED_KEY in state and principal.kind is not PrincipalKind.ANONYMOUS:
            state[ON_AUTHENTICATED_KEY]()
        await self._app(scope, receive, send)

    def _is_unauthenticated(self, principal: Principal) -> bool:
        authorizer = self._access.authorizer
        return (
            principal.kind in _UNVERIFIED_BY_LISTENER
            and authorizer is not None
            and not authorizer.is_authenticated(principal)
        )

    async def _require_public(self, principal: Principal, method: str, path: str) -> None:
        match = find_operation(method, path)
        if match is None:
            raise PageNotFound
        if match[0].level is not AccessLevel.PUBLIC:
            async with self._access.check(principal, method, path):
                pass  # the check raises the refusal, and records it

    async def _validate_token(self, principal: Principal, method: str, path: str) -> None:
        """Validate a token, rate-limited by client address. Errors: TooManyFailures."""
        try:
            async with limit_failures(self._failures, principal.address):
                self._accept_token(principal)
        except TooManyFailures as error:
            await self._access.record_refusal(principal, method, path, error)
            raise
        except Unauthenticated:
            pass  # the operation may be public, and then needs no token

    def _accept_token(self, principal: Principal) -> None:
        """Exempt a valid (token, address) pair from rate limiting. Errors: Unauthenticated."""
        if self._is_unauthenticated(principal):
            raise Unauthenticated("the token is revoked, expired or unknown")
        if len(self._accepted_tokens) >= _MAX_ACCEPTED_TOKENS:
            self._accepted_tokens.clear()
        self._accepted_tokens.add(principal)


@asynccontextmanager
async def limit_failures(limiter: FailureLimiter, address: str) -> AsyncIterator[None]:
    """Run the block under the address's rate limit, counting `Unauthenticated` as a failure.

    Errors:  TooManyFailures, raised before the block runs or in place of its error.
    """
    if wait_s := limiter.reserve_attempt(address, time.monotonic()):
        await asyncio.sleep(wait_s)
    try:
        yield
    except Unauthenticated as error:
        limiter.count_failure(address, error.message, time.monotonic())
        raise
    except Exception:
        limiter.release_attempt(address)
        raise
    limiter.release_attempt(address)


async def read_public_body(request: Request, limit_bytes: int = MAX_PUBLIC_BODY_BYTES) -> bytes:
    """Read an unauthenticated request's body. Errors: BodyTooLarge; ClientDisconnect on timeout."""
    try:
        async with asyncio.timeout(_BODY_TIMEOUT_S):
            return await read_body(request, limit_bytes)
    except TimeoutError:
        raise ClientDisconnect from None
