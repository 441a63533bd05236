"""Get an ID token for a browser using the OIDC authorization code flow with PKCE."""

from __future__ import annotations

import asyncio
import hmac
import secrets
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Final, TypeVar
from urllib.parse import parse_qsl

import msgspec
from msgspec import Struct

from skep.api.access.failures import FailureLimiter
from skep.api.errors import NotFound, SkepError, Unauthenticated
from skep.api.http.authentication import limit_failures
from skep.api.oidc.client import ProviderClient, build_authorization_url, redeem_code
from skep.api.oidc.discovery import ProviderUnavailable, derive_session_nonce
from skep.api.types.auth.logins import IdTokenSessionRequest
from skep.api.types.auth.providers import LoginProvider, ProviderMetadata
from skep.dashboard.core.sessions import SessionCreateRequest, decode_login
from skep.dashboard.hosted.local_api import LocalApi
from skep.process.printable import sanitize_line

T = TypeVar("T")

MAX_PENDING_REQUESTS: Final = 16
_REQUEST_TIMEOUT_S: Final = 10.0
_LIST_TIMEOUT_S: Final = 2.0
_METADATA_LIFETIME_S: Final = 300.0


class FlowCreateRequest(Struct, frozen=True, rename="pascal"):
    """The body of `POST /dashboard/session/provider`."""

    provider: str


class FlowCreateResponse(Struct, frozen=True, rename={"url": "URL", "flow": "Flow"}):
    """The provider's authorization URL, and a `LoginFlow` in JSON."""

    url: str
    flow: str


class LoginFlow(Struct, frozen=True):
    """The state of a login, which the page stores while the user signs in with the provider.

    It does not need to be signed. The page is a public OAuth client, and the flow contains only
    that client's secrets: the OAuth state, the PKCE verifier, and the secret from which the nonce
    is derived.
    """

    provider: str
    state: str
    verifier: str
    secret: str


def parse_callback(flow: LoginFlow, query: str) -> dict[str, str]:
    """Return the parameters of a redirect that belongs to the flow. Errors: Unauthenticated."""
    response = dict(parse_qsl(query))
    if not hmac.compare_digest(response.get("state", "").encode(), flow.state.encode()):
        raise Unauthenticated("this address belongs to another login: log in again")
    return response


class SingleSignOn:
    """Calls OIDC providers with bounded concurrency, since anonymous clients trigger the calls."""

    def __init__(self) -> None:
        # A provider that hangs must not occupy the threads that the rest of the process uses.
        self._threads = ThreadPoolExecutor(MAX_PENDING_REQUESTS, "single-sign-on")
        self._slots = asyncio.Semaphore(MAX_PENDING_REQUESTS)
        self._failures = FailureLimiter()
        self._providers: dict[str, LoginProvider] = {}
        self._metadata_cache: dict[str, tuple[ProviderClient, ProviderMetadata, float]] = {}

    async def list_names(self, api: LocalApi) -> tuple[str, ...]:
        """Return the interactive providers' names; use cached names if there is no leader."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(_LIST_TIMEOUT_S):
                await self._refresh(api)
        return tuple(self._providers)

    async def begin(self, api: LocalApi, name: str, redirect_uri: str) -> FlowCreateResponse:
        """Return the provider's authorization URL. Errors: NotFound, ProviderUnavailable."""
        client, metadata = await self._discover(api, name)
        state, secret = secrets.token_urlsafe(32), secrets.token_urlsafe(32)
        url, verifier = build_authorization_url(
            client.provider, metadata, redirect_uri, state, derive_session_nonce(secret)
        )
        flow = LoginFlow(name, state, verifier, secret)
        return FlowCreateResponse(url, msgspec.json.encode(flow).decode())

    async def finish(
        self, api: LocalApi, request: SessionCreateRequest, redirect_uri: str
    ) -> IdTokenSessionRequest:
        """Redeem the authorization code. Errors: as `begin`; Unauthenticated, TooManyFailures."""
        flow = decode_login(request.flow.encode(), LoginFlow)
        response = parse_callback(flow, request.callback)
        client, metadata = await self._discover(api, flow.provider)
        async with limit_failures(self._failures, api.address):
            tokens = await self._run(
                flow.provider,
                lambda: redeem_code(client, metadata, response, redirect_uri, flow.verifier),
            )
        return IdTokenSessionRequest(
            Provider=flow.provider,
            IDToken=tokens.id_token,
            AccessToken=tokens.access_token or "",
            Secret=flow.secret,
        )

    async def _refresh(self, api: LocalApi) -> None:
        providers = await api.call("LoginProviderList", list[LoginProvider])
        self._providers = {provider.Name: provider for provider in providers if provider.ClientID}

    async def _discover(self, api: LocalApi, name: str) -> tuple[ProviderClient, ProviderMetadata]:
        await self._refresh(api)
        if (provider := self._providers.get(name)) is None:
            safe_name = sanitize_line(name, 64)
            raise NotFound(f"the access policy has no provider {safe_name} for people")
        if name in self._metadata_cache:
            client, metadata, expires_s = self._metadata_cache[name]
            if client.provider == provider and time.monotonic() < expires_s:
                return client, metadata
        client = await self._run(name, lambda: ProviderClient(provider, _REQUEST_TIMEOUT_S))
        metadata = await self._run(name, client.discover)
        self._metadata_cache[name] = client, metadata, time.monotonic() + _METADATA_LIFETIME_S
        return client, metadata

    async def _run(self, provider: str, work: Callable[[], T]) -> T:
        if self._slots.locked():
            raise ProviderUnavailable(provider, "too many logins are in progress; try again")
        async with self._slots:
            return await asyncio.get_running_loop().run_in_executor(self._threads, work)
