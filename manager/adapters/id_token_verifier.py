"""The verifier of ID tokens, which fetches the keys of providers over HTTPS."""

from __future__ import annotations

import os
from http import HTTPStatus
from typing import Final

from api.errors import InvalidArgument
from api.oidc import ProviderUnavailable
from api.types.providers import Provider
from manager.access.oidc.key_cache import KeyCache
from manager.adapters.http_client import HttpRequestFailed, request
from manager.core.credentials import HttpCredentials
from process.clock import Clock
from registry.core.proxies import read_proxies, select_proxy

_TIMEOUT_S: Final = 5.0


def create_verifier(clock: Clock) -> KeyCache:
    """Return an `IdTokenVerifier` that has no keys yet."""
    return KeyCache(clock, _fetch_document)


async def _fetch_document(provider: Provider, url: str) -> bytes:
    """Return up to a megabyte, without following redirects. Errors: ProviderUnavailable."""
    credentials = HttpCredentials(ca_certificates=provider.CA)
    try:
        proxy = select_proxy(read_proxies(os.environ), url)
        status, content = await request(
            "GET", url, None, _TIMEOUT_S, credentials=credentials, proxy=proxy
        )
    except (HttpRequestFailed, InvalidArgument) as error:
        raise ProviderUnavailable(provider.Name, f"{url}: {error}") from error
    if status != HTTPStatus.OK:
        raise ProviderUnavailable(provider.Name, f"{url} answered with status {status}")
    return content
