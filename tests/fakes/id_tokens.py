"""ID tokens with the claims that each provider documents, and invented values."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from functools import cached_property

from joserfc import jwt
from joserfc.jwk import ECKey, Key, KeySet, RSAKey

from manager.access.oidc.core.tokens import IdToken, verify_id_token
from skep.api.oidc.discovery import ProviderUnavailable
from skep.api.types.auth.providers import Provider

TENANT = "11111111-2222-3333-4444-555555555555"
ENTRA_GROUP = "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"

OKTA = {
    "iss": "https://example.okta.com",
    "aud": "0oa1example",
    "sub": "00u1example",
    "ver": 1,
    "amr": ["pwd", "mfa"],
    "idp": "00o1example",
    "preferred_username": "alice@example.com",
    "email": "alice@example.com",
    "groups": ["Everyone", "shop"],
}
ENTRA = {
    "iss": f"https://login.microsoftonline.com/{TENANT}/v2.0",
    "aud": "66666666-7777-8888-9999-000000000000",
    "sub": "AAAAAAAAAAAAAAAAAAAAAExample",
    "oid": "12121212-3434-5656-7878-909090909090",
    "tid": TENANT,
    "ver": "2.0",
    "preferred_username": "alice@example.com",
    "roles": ["shop"],
    "groups": [ENTRA_GROUP],
}
ENTRA_OVERAGE = {name: value for name, value in ENTRA.items() if name != "groups"} | {
    "_claim_names": {"groups": "src1"},
    "_claim_sources": {"src1": {"endpoint": "https://graph.example/getMemberObjects"}},
}
KEYCLOAK = {
    "iss": "https://sso.example.com/realms/corp",
    "aud": "skep",
    "azp": "skep",
    "sub": "f0f0f0f0-1111-2222-3333-444444444444",
    "typ": "ID",
    "preferred_username": "alice",
    "groups": ["/teams/shop"],
    "realm_access": {"roles": ["offline_access", "shop"]},
}


def build_github_claims(
    repository: str = "example/shop", repository_id: str = "123456", ref: str = "refs/heads/main"
) -> dict:
    """Return the claims of a job of GitHub Actions, without issuer and audience."""
    return {
        "sub": f"repo:{repository}:ref:{ref}",
        "repository": repository,
        "repository_id": repository_id,
        "repository_owner": repository.partition("/")[0],
        "ref": ref,
        "ref_type": "tag" if ref.startswith("refs/tags/") else "branch",
        "event_name": "push",
        "run_id": "42",
    }


def build_gitlab_claims(project_id: str = "4711", ref: str = "main", kind: str = "branch") -> dict:
    """Return the claims of a job of GitLab CI, without issuer and audience."""
    return {
        "sub": f"project_path:example/shop:ref_type:{kind}:ref:{ref}",
        "project_id": project_id,
        "project_path": "example/shop",
        "ref": ref,
        "ref_type": kind,
        "ref_path": f"refs/{'heads' if kind == 'branch' else 'tags'}/{ref}",
        "ref_protected": "true",
        "runner_id": 1,
    }


def generate_key(*, is_rsa: bool = False) -> Key:
    """Return a new signing key with an id. An elliptic key is much faster to generate."""
    return RSAKey.generate_key(auto_kid=True) if is_rsa else ECKey.generate_key(auto_kid=True)


def sign_id_token(key: Key, claims: dict, now_s: int | None = None, **header: str) -> str:
    """Return a new token that lasts five minutes. A claim with the value None is left out."""
    now_s = int(time.time()) if now_s is None else now_s
    claims = {"iat": now_s, "exp": now_s + 300, "jti": secrets.token_hex(8), **claims}
    header = {"alg": "RS256" if key.key_type == "RSA" else "ES256", "kid": key.kid, **header}
    return jwt.encode(header, {k: v for k, v in claims.items() if v is not None}, key)


class FakeIdTokenVerifier:
    """Implements `IdTokenVerifier` with one key for all providers."""

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self.userinfo: dict[str, dict] = {}

    @cached_property
    def _key(self) -> Key:
        return generate_key()

    def sign(self, claims: dict) -> str:
        """Return a new token."""
        return sign_id_token(self._key, claims, self._now_ns() // 10**9)

    async def verify(self, text: str, provider: Provider) -> IdToken:
        return verify_id_token(text, provider, KeySet([self._key]), self._now_ns() // 10**9)

    async def fetch_userinfo(self, access_token: str, provider: Provider) -> dict:
        if access_token not in self.userinfo:
            raise ProviderUnavailable(provider.Name, "/userinfo answered with status 404")
        return self.userinfo[access_token]

    def get_failure(self, provider: Provider) -> str:
        return ""
