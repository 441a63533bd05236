"""List the providers, and exchange an ID token for a certificate or a session."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, TypeVar

import structlog
from msgspec.structs import replace

from manager.access.feed import AccessEnv, wait_for_nodes
from manager.access.logins.certificates import issue_certificate, issue_session
from manager.access.logins.core.credentials import Login, get_now_s
from manager.access.oidc.core.claims import (
    derive_user,
    has_direct_grant,
    merge_userinfo,
    needs_userinfo,
    verify_access_token,
)
from manager.access.oidc.core.providers import describe_provider, get_lifetime_s
from manager.access.oidc.core.tokens import IdToken, verify_nonce
from manager.access.oidc.core.users import UserRefused, admit_user, record_refused_login
from manager.state.core.transaction import Transaction
from manager.state.queries.scopes import get_access_policy
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.oidc.discovery import ProviderUnavailable, derive_nonce, derive_session_nonce
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.auth.logins import (
    IdTokenLoginRequest,
    IdTokenSessionRequest,
    LoginResponse,
    TokenResponse,
)
from skep.api.types.auth.providers import LoginProvider, Provider
from skep.process.printable import sanitize_line

log = structlog.get_logger(__name__)

T = TypeVar("T")


class IdTokenVerifier(Protocol):
    """Verifies ID tokens with the keys that it fetches from their providers."""

    async def verify(self, text: str, provider: Provider) -> IdToken:
        """Verify a provider's token. Errors: InvalidIdToken, ProviderUnavailable."""
        ...

    async def fetch_userinfo(self, access_token: str, provider: Provider) -> dict[str, Any]:
        """Return the claims at a provider's `/userinfo`; {} if it has no such endpoint.

        Call it after `verify`. Errors: ProviderUnavailable.
        """
        ...

    def get_failure(self, provider: Provider) -> str:
        """Return the reason why the last fetch of a provider's keys failed; "" if it did not."""
        ...


@dataclass(frozen=True, kw_only=True)
class OidcEnv(AccessEnv):
    """A `ClusterEnv` with an ID token verifier."""

    id_tokens: IdTokenVerifier


def list_providers(env: OidcEnv) -> list[LoginProvider]:
    """Return the public settings of the policy's providers."""
    policy = get_access_policy(env.store.view()) or AccessPolicy()
    return [describe_provider(provider) for provider in policy.Providers]


async def log_in_with_id_token(
    env: OidcEnv, request: IdTokenLoginRequest, annotate: Callable[..., None]
) -> LoginResponse:
    """Exchange an ID token for a certificate. `annotate` adds fields to the audit record.

    Errors:  Unauthenticated, UserRefused, ProviderUnavailable, InvalidArgument, Conflict.
    """
    provider = _require_provider(get_access_policy(env.store.view()), request.Provider)
    token = await env.id_tokens.verify(request.IDToken, provider)
    annotate(subject=_get_subject(token))
    if provider.ClientID:
        verify_nonce(token, derive_nonce(request.CSR), is_required=request.HasNonce)
        token = await _add_userinfo(env, provider, token, request.AccessToken)
    limited = replace(request, TTL=request.TTL or get_lifetime_s(provider))
    return await _admit(env, provider, token, annotate, partial(issue_certificate, env, limited))


async def start_session_with_id_token(
    env: OidcEnv, request: IdTokenSessionRequest, annotate: Callable[..., None]
) -> TokenResponse:
    """Exchange a human user's ID token for a session. See `log_in_with_id_token` for errors."""
    provider = _require_provider(get_access_policy(env.store.view()), request.Provider)
    if not provider.ClientID:
        raise InvalidArgument(f"the provider {provider.Name} is for CI jobs: use `skep login`")
    token = await env.id_tokens.verify(request.IDToken, provider)
    annotate(subject=_get_subject(token))
    verify_nonce(token, derive_session_nonce(request.Secret), is_required=True)
    token = await _add_userinfo(env, provider, token, request.AccessToken)
    issue = partial(issue_session, env, get_lifetime_s(provider))
    return await _admit(env, provider, token, annotate, issue)


async def _add_userinfo(
    env: OidcEnv, provider: Provider, token: IdToken, access_token: str
) -> IdToken:
    """Fetch missing claims from `/userinfo`; in the code flow, the ID token may omit them."""
    policy = get_access_policy(env.store.view()) or AccessPolicy()
    if not access_token or not needs_userinfo(policy, provider, token.claims):
        return token
    verify_access_token(token.claims, access_token)
    try:
        userinfo = await env.id_tokens.fetch_userinfo(access_token, provider)
    except ProviderUnavailable as error:
        # The endpoint may be on another host (as with Entra ID) that managers cannot reach.
        if not has_direct_grant(policy, provider, token.claims):
            raise
        log.warning("provider.no_userinfo", provider=provider.Name, error=error.reason)
        return token
    return replace(token, claims=merge_userinfo(token.claims, userinfo))


async def _admit(
    env: OidcEnv,
    provider: Provider,
    token: IdToken,
    annotate: Callable[..., None],
    issue: Callable[[Callable[[Transaction], Login]], Awaitable[T]],
) -> T:
    """Store the user of a verified token, and issue a credential in the same transaction."""
    claimed = derive_user(provider, token.claims)
    annotate(user=claimed.name, groups=claimed.groups)
    lifetime_s = get_lifetime_s(provider)

    def authenticate(tx: Transaction) -> Login:
        policy = get_access_policy(tx)
        if policy is None or provider not in policy.Providers:
            raise Conflict(f"the provider {provider.Name} changed during the login: try again")
        user = admit_user(tx, policy, claimed, token)
        return Login(user, f"login as {_get_subject(token)}", get_now_s(tx) + lifetime_s)

    try:
        return await issue(authenticate)
    except UserRefused:
        if await env.store.update(partial(record_refused_login, claimed=claimed, token=token)):
            await wait_for_nodes(env)
        raise


def _get_subject(token: IdToken) -> str:
    return sanitize_line(token.claims["sub"])


def _require_provider(policy: AccessPolicy | None, name: str) -> Provider:
    for provider in policy.Providers if policy else ():
        if provider.Name == name:
            return provider
    raise NotFound(f"the access policy has no provider {sanitize_line(name, 64)}")
