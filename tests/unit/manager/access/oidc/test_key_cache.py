"""Fetching a provider's keys: rarely, once for concurrent logins, and despite outages."""

from __future__ import annotations

import asyncio
import json

import pytest

from manager.access.oidc.core.tokens import UnknownSigningKey
from manager.access.oidc.key_cache import (
    MAX_KEY_AGE_S,
    MIN_FETCH_INTERVAL_S,
    REFRESH_AFTER_S,
    KeyCache,
)
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.auth.providers import Provider
from tests.fakes.clock import FakeClock
from tests.fakes.id_tokens import KEYCLOAK, generate_key, sign_id_token

PROVIDER = Provider(Name="corp", Issuer=KEYCLOAK["iss"], ClientID="skep")


class Issuer:
    """A provider's documents, and a cache that fetches them."""

    def __init__(self) -> None:
        self.key = generate_key()
        self.metadata = {"issuer": PROVIDER.Issuer, "jwks_uri": "https://sso.example.com/keys"}
        self.other_keys: list[dict] = []
        self.is_down = False
        self.fetches = 0
        self.clock = FakeClock()
        self.cache = KeyCache(self.clock, self._fetch)

    async def log_in(self, key=None) -> None:
        """Verify a new token, by default of the current key."""
        token = sign_id_token(key or self.key, KEYCLOAK, int(self.clock.now_s()))
        await self.cache.verify(token, PROVIDER)

    async def _fetch(self, provider: Provider, url: str) -> bytes:
        is_discovery = url == f"{PROVIDER.Issuer}/.well-known/openid-configuration"
        self.fetches += is_discovery
        await asyncio.sleep(0)
        if self.is_down:
            raise ProviderUnavailable(provider.Name, "connection refused")
        keys = [*self.other_keys, self.key.as_dict(private=False)]
        return json.dumps(self.metadata if is_discovery else {"keys": keys}).encode()


@pytest.fixture
def issuer() -> Issuer:
    return Issuer()


async def test_logins_share_one_fetch(issuer: Issuer) -> None:
    await asyncio.gather(*(issuer.log_in() for _ in range(5)))
    await issuer.log_in()

    assert issuer.fetches == 1


async def test_new_key_is_fetched_but_not_before_the_interval(issuer: Issuer) -> None:
    await issuer.log_in()
    issuer.key = generate_key()
    keys = (issuer.key, *(generate_key() for _ in range(5)))
    logins = asyncio.gather(*map(issuer.log_in, keys), return_exceptions=True)
    await asyncio.sleep(0)
    assert issuer.fetches == 1

    issuer.clock.advance(MIN_FETCH_INTERVAL_S)

    assert [type(result) for result in await logins] == [type(None), *[UnknownSigningKey] * 5]
    assert issuer.fetches == 2


async def test_withdrawn_key_is_refused_after_the_refresh(issuer: Issuer) -> None:
    await issuer.log_in()
    withdrawn, issuer.key = issuer.key, generate_key()
    issuer.clock.advance(REFRESH_AFTER_S)

    with pytest.raises(UnknownSigningKey):
        await issuer.log_in(withdrawn)


async def test_keys_outlast_a_short_outage_but_not_a_long_one(issuer: Issuer) -> None:
    await issuer.log_in()
    issuer.is_down = True
    issuer.clock.advance(REFRESH_AFTER_S)
    await issuer.log_in()
    assert issuer.cache.get_failure(PROVIDER) == "connection refused"

    issuer.clock.advance(MAX_KEY_AGE_S)
    with pytest.raises(ProviderUnavailable, match="provider corp: connection refused"):
        await issuer.log_in()

    issuer.is_down = False
    issuer.clock.advance(MIN_FETCH_INTERVAL_S)
    await issuer.log_in()
    assert issuer.cache.get_failure(PROVIDER) == ""


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"issuer": "https://other.example.com"}, "calls itself https://other.example.com"),
        ({"jwks_uri": "http://sso.example.com/keys"}, "jwks_uri is not an HTTPS address"),
        ({"jwks_uri": "http://127.0.0.1/keys"}, "jwks_uri is not an HTTPS address"),
        ({"jwks_uri": ""}, "jwks_uri is not an HTTPS address"),
        ({"token_endpoint": "file:///token"}, "token_endpoint is not an HTTPS address"),
        ({"issuer": 1}, "is not OpenID Connect's metadata"),
    ],
)
async def test_invalid_metadata_is_refused(issuer: Issuer, change: dict, reason: str) -> None:
    issuer.metadata |= change

    with pytest.raises(ProviderUnavailable, match=reason):
        await issuer.log_in()


async def test_unusable_and_private_keys_are_skipped(issuer: Issuer) -> None:
    published = generate_key()
    issuer.other_keys = [{"kty": "new"}, {"kty": "RSA", "n": 1}, published.as_dict(private=True)]
    await issuer.log_in()
    issuer.clock.advance(MIN_FETCH_INTERVAL_S)

    with pytest.raises(UnknownSigningKey):
        await issuer.log_in(published)


async def test_key_with_empty_fields_is_used(issuer: Issuer) -> None:
    key = generate_key()
    issuer.other_keys = [key.as_dict(private=False) | {"x5c": None, "x5u": "", "use": None}]

    await issuer.log_in(key)

    assert issuer.fetches == 1


@pytest.mark.parametrize("url", [None, "http://sso.example.com/userinfo"])
async def test_access_token_goes_to_no_endpoint_without_tls(issuer: Issuer, url) -> None:
    issuer.metadata["userinfo_endpoint"] = url
    await issuer.log_in()

    assert await issuer.cache.fetch_userinfo("access", PROVIDER) == {}
