"""The ID token verifier, which fetches providers' keys over HTTPS."""

from __future__ import annotations

from http import HTTPStatus

from manager.access.oidc.key_cache import KeyCache
from manager.outbound.credentials import HttpCredentials
from manager.outbound.http_client import HttpRequestFailed, request
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.outbound.session import ProxyPolicy
from skep.api.outbound.timeouts import SHORT_CALL_TIMEOUT_S
from skep.api.types.auth.providers import Provider
from skep.process.clock import Clock


def create_verifier(clock: Clock) -> KeyCache:
    """Return an `IdTokenVerifier` that has no keys yet."""
    return KeyCache(clock, _fetch_document)


async def _fetch_document(provider: Provider, url: str, access_token: str = "") -> bytes:
    """Fetch up to 1 MB from a URL, without following redirects. Errors: ProviderUnavailable."""
    headers = (("Authorization", f"Bearer {access_token}"),) if access_token else ()
    credentials = HttpCredentials(headers=headers, ca_certificates=provider.CA)
    try:
        response = await request(
            "GET",
            url,
            None,
            SHORT_CALL_TIMEOUT_S,
            credentials=credentials,
            proxy_use=ProxyPolicy.ALWAYS,
        )
    except HttpRequestFailed as error:
        raise ProviderUnavailable(provider.Name, f"{url}: {error}") from error
    if response.status != HTTPStatus.OK:
        raise ProviderUnavailable(provider.Name, f"{url} answered with status {response.status}")
    return response.body
