"""Respond to registries' authentication challenges, and cache bearer tokens until they expire."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from http import HTTPStatus
from urllib.parse import urlsplit, urlunsplit

from skep.api.errors import InvalidArgument
from skep.api.outbound.core.senders import OutboundResponse, describe_foreign, is_foreign
from skep.api.types.registry import AuthConfig
from skep.process.ttl_cache import TtlCache
from skep.registry.core.auth import (
    BearerToken,
    Challenge,
    basic_auth_header,
    build_refresh_form,
    build_token_query,
    check_realm,
    parse_challenges,
    parse_token_response,
    select_scopes,
)
from skep.registry.core.endpoints import RegistryEndpoint
from skep.registry.core.errors import (
    ForeignResponse,
    NoCredentials,
    RegistryBusy,
    RegistryRefused,
    RegistryUnauthorized,
    TokenRequestDenied,
)
from skep.registry.port import DelegatedAuth
from skep.registry.retry import with_retry_after
from skep.registry.session import RegistrySession, read_limited, translate_errors

_MAX_RESPONSE_BYTES = 1 << 20
_EXPIRY_MARGIN_S = 5


class Authorizer:
    """Builds Authorization headers. Cached tokens are never shared between users."""

    def __init__(self, session: RegistrySession) -> None:
        self._session = session
        self._headers: TtlCache[str, str] = TtlCache(float("inf"))

    def cached_header(
        self, endpoint: RegistryEndpoint, scope: str, auth: AuthConfig | None
    ) -> str | None:
        """Return the Authorization header that a registry accepted before, if it is still valid."""
        if auth is not None and auth.registrytoken:
            return f"Bearer {auth.registrytoken}"
        return self._headers.get(_cache_key(endpoint, scope, auth))

    async def authorize(
        self,
        endpoint: RegistryEndpoint,
        scope: str,
        auth: AuthConfig | None,
        challenge_headers: list[str],
        url: str,
    ) -> str:
        """Return an Authorization header for the challenges of a 401 response.

        `challenge_headers` are the values of the response's WWW-Authenticate headers.

        Errors:  NoCredentials, Forbidden (the realm's address is not allowed), RegistryRefused
                 (TokenRequestDenied by the token server), RegistryUnreachable.
        """
        challenges = {
            challenge.scheme: challenge
            for challenge in reversed(parse_challenges(challenge_headers))
        }
        ttl_s = float("inf")
        if (bearer := challenges.get("bearer")) and bearer.parameters.get("realm"):
            token = await self._fetch_token(endpoint, bearer, scope, auth)
            header, ttl_s = f"Bearer {token.value}", token.ttl_s - _EXPIRY_MARGIN_S
        elif "basic" in challenges:
            credentials = await auth.provider.login() if isinstance(auth, DelegatedAuth) else auth
            if credentials is None or not credentials.username:
                raise NoCredentials(url)
            header = basic_auth_header(credentials)
        else:
            raise RegistryUnauthorized("unauthorized: authentication required")
        self._headers.put(_cache_key(endpoint, scope, auth), header, ttl_s)
        return header

    async def fetch_identity_token(
        self, endpoint: RegistryEndpoint, challenge_headers: list[str], auth: AuthConfig
    ) -> str:
        """Exchange a password for a refresh token; return "" if the token server issues none."""
        for challenge in parse_challenges(challenge_headers):
            if challenge.scheme == "bearer" and challenge.parameters.get("realm"):
                token = await self._fetch_token(endpoint, challenge, "", auth, offline=True)
                return token.refresh_token
        return ""

    async def _fetch_token(
        self,
        endpoint: RegistryEndpoint,
        challenge: Challenge,
        scope: str,
        auth: AuthConfig | None,
        *,
        offline: bool = False,
    ) -> BearerToken:
        realm = challenge.parameters["realm"]
        check_realm(realm, endpoint.url, allow_http=not endpoint.verify)
        if isinstance(auth, DelegatedAuth):
            service = challenge.parameters.get("service", "")
            return await auth.provider.token(realm, service, select_scopes(challenge, scope))
        parts = urlsplit(realm)
        headers: Mapping[str, str] = {}
        form: Mapping[str, str] | None = None
        if auth is not None and auth.identitytoken:
            form = build_refresh_form(challenge, scope, auth.identitytoken)
            token_url = realm
        else:
            query = build_token_query(challenge, scope, auth)
            if offline:
                query += "&client_id=skep&offline_token=true"
            query = "&".join(part for part in (parts.query, query.lstrip("&")) if part)
            token_url = urlunsplit(parts._replace(query=query, fragment=""))
            headers = {"Authorization": basic_auth_header(auth)} if auth and auth.username else {}
        method = "POST" if form else "GET"
        async with await self._session.request(
            endpoint, method, token_url, headers, form
        ) as response:
            if response.status in {HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN}:
                head = OutboundResponse(response.status, response.headers)
                is_html = response.content_type == "text/html"
                # A server with Basic authentication may send its 401 as an HTML page.
                has_expected_format = response.status == HTTPStatus.UNAUTHORIZED or not is_html
                if is_foreign(head, has_own_format=has_expected_format):
                    raise ForeignResponse(realm, describe_foreign(head))
                raise TokenRequestDenied
            if response.status != HTTPStatus.OK:
                is_temporary = response.status >= 500 or response.status == 429
                error_class = RegistryBusy if is_temporary else RegistryRefused
                failure = error_class(f"the token server {parts.netloc} answered {response.status}")
                raise with_retry_after(failure, response)
            with translate_errors(realm):
                body = await read_limited(response, _MAX_RESPONSE_BYTES, "token")
        try:
            return parse_token_response(body)
        except InvalidArgument as error:
            raise RegistryRefused(error.message) from error


def _cache_key(endpoint: RegistryEndpoint, scope: str, auth: AuthConfig | None) -> str:
    identity = ""
    if isinstance(auth, DelegatedAuth):
        identity = auth.identity
    elif auth is not None:
        identity = "\0".join((auth.username, auth.password, auth.identitytoken))
    return f"{endpoint.url} {scope} {hashlib.sha256(identity.encode()).hexdigest()}"
