"""Fetch and cache the signing keys of providers."""

from __future__ import annotations

import asyncio
import math
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol

import msgspec
import structlog
from msgspec import Struct

from manager.access.oidc.core.tokens import IdToken, UnknownSigningKey, verify_id_token
from skep.api.oidc.discovery import ProviderUnavailable, build_discovery_url, decode_metadata
from skep.api.types.auth.providers import Provider
from skep.process.clock import Clock
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

if TYPE_CHECKING:
    from joserfc import jwk

log = structlog.get_logger(__name__)

MIN_FETCH_INTERVAL_S: Final = 2.0
REFRESH_AFTER_S: Final = 300.0
"""Cached keys are refetched after this time, so that withdrawn keys stop being accepted."""
MAX_KEY_AGE_S: Final = 3600.0
"""How long stale keys remain usable while refreshing them fails."""
_MAX_KEYS: Final = 100


class FetchDocument(Protocol):
    """Returns the content at one of a provider's URLs. Errors: ProviderUnavailable."""

    async def __call__(self, provider: Provider, url: str, access_token: str = "") -> bytes:
        """Send a GET, with the access token if there is one."""
        ...


class KeyCache:
    """Implements `IdTokenVerifier`. It fetches keys only when a login needs them."""

    def __init__(self, clock: Clock, fetch: FetchDocument) -> None:
        self._clock = clock
        self._fetch = fetch
        self._issuers: dict[tuple[str, str], _IssuerKeys] = {}

    async def verify(self, text: str, provider: Provider) -> IdToken:
        """Verify a provider's token. Errors: InvalidIdToken, ProviderUnavailable."""
        key = (provider.Issuer, provider.CA)
        if key not in self._issuers:
            self._issuers[key] = _IssuerKeys(self._clock, self._fetch)
        return await self._issuers[key].verify(text, provider)

    async def fetch_userinfo(self, access_token: str, provider: Provider) -> dict[str, Any]:
        """Return the claims at a provider's `/userinfo`; {} if it has no such endpoint."""
        if not (url := self._issuers[provider.Issuer, provider.CA].userinfo_url):
            return {}
        content = await self._fetch(provider, url, access_token)
        with suppress(ValueError, RecursionError):
            if "sub" in (claims := msgspec.json.decode(content, type=dict[str, Any])):
                return claims
        raise ProviderUnavailable(provider.Name, f"{url} did not answer with claims in JSON")

    def get_failure(self, provider: Provider) -> str:
        """Return the reason why the last fetch of a provider's keys failed; "" if it did not."""
        keys = self._issuers.get((provider.Issuer, provider.CA))
        return "" if keys is None else keys.failure


class _IssuerKeys:
    """The keys of one issuer. Fetches are rate-limited, and concurrent logins share one fetch."""

    def __init__(self, clock: Clock, fetch: FetchDocument) -> None:
        self.failure = ""
        self.userinfo_url = ""
        self._clock = clock
        self._fetch = fetch
        self._keys: jwk.KeySet | None = None
        self._fetched_s = -math.inf
        self._attempted_s = -math.inf
        self._attempts = 0
        self._lock = asyncio.Lock()

    async def verify(self, text: str, provider: Provider) -> IdToken:
        if self._age_s < REFRESH_AFTER_S:
            with suppress(UnknownSigningKey):
                return self._verify(text, provider)
        await self._refresh(provider)
        if not self.failure:
            return self._verify(text, provider)
        if self._age_s < MAX_KEY_AGE_S:
            with suppress(UnknownSigningKey):
                return self._verify(text, provider)
        raise ProviderUnavailable(provider.Name, self.failure)

    @property
    def _age_s(self) -> float:
        return self._clock.now_s() - self._fetched_s

    def _verify(self, text: str, provider: Provider) -> IdToken:
        assert self._keys is not None
        return verify_id_token(text, provider, self._keys, self._clock.now_ns() // SECOND_NS)

    async def _refresh(self, provider: Provider) -> None:
        attempts = self._attempts
        async with self._lock:
            if self._attempts != attempts:
                return
            if (delay_s := self._attempted_s + MIN_FETCH_INTERVAL_S - self._clock.now_s()) > 0:
                await self._clock.sleep(delay_s)
            self._attempted_s = self._clock.now_s()
            try:
                self._keys = await self._fetch_keys(provider)
                self._fetched_s, self.failure = self._clock.now_s(), ""
            except ProviderUnavailable as error:
                if error.reason != self.failure:
                    log.warning("provider.unavailable", provider=provider.Name, error=error.reason)
                self.failure = error.reason
            self._attempts += 1

    async def _fetch_keys(self, provider: Provider) -> jwk.KeySet:
        content = await self._fetch(provider, build_discovery_url(provider.Issuer))
        metadata = decode_metadata(provider.Name, provider.Issuer, content)
        url, self.userinfo_url = metadata.jwks_uri, metadata.userinfo_endpoint or ""
        keys = await asyncio.to_thread(_import_keys, await self._fetch(provider, url))
        if not keys:
            raise ProviderUnavailable(provider.Name, f"{url} has no public key for signatures")
        return keys


class _KeySetDocument(Struct):
    keys: list[dict[str, Any]]


def _import_keys(content: bytes) -> jwk.KeySet:
    """Return a JWKS document's public signing keys. RFC 7517 says to skip unusable keys."""
    from joserfc import errors, jwk  # noqa: PLC0415 - in a thread, at the first login

    try:
        entries = msgspec.json.decode(content, type=_KeySetDocument).keys
    except (ValueError, RecursionError):
        entries = []
    keys = []
    for entry in entries[:_MAX_KEYS]:
        # Some providers write null or "" for the fields that a key does not have.
        fields = {name: value for name, value in entry.items() if value not in (None, "", [])}
        try:
            if fields.get("use", "sig") == "sig" and not (key := jwk.import_key(fields)).is_private:
                keys.append(key)
        except (errors.JoseError, ValueError, TypeError, KeyError) as error:
            key_id = sanitize_line(str(entry.get("kid", "")), 100)
            log.info("provider.key_skipped", key_id=key_id, error=type(error).__name__)
    return jwk.KeySet(keys)
