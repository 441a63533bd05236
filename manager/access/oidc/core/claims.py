"""Derive a user's name and groups from the claims of a verified token."""

from __future__ import annotations

import hashlib
import re
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from typing import Any, Final

from msgspec import Struct

from manager.access.oidc.core.providers import (
    DEFAULT_GROUPS_CLAIM,
    REF_CLAIMS,
    REPOSITORY_CLAIMS,
    find_job_rule,
    get_user_claim_names,
)
from manager.access.oidc.core.tokens import InvalidIdToken
from skep.api.errors import Unauthenticated
from skep.api.oidc.discovery import MAX_TOKEN_BYTES
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.auth.providers import Provider
from skep.process.printable import sanitize_line

_MAX_NAME_LENGTH: Final = 256
_MAX_GROUPS: Final = 1000
_BEARER_TOKEN: Final = re.compile(r"[ -~]+")
_AT_HASH_ALGORITHMS: Final = ("sha256", "sha384", "sha512")


class ProviderUser(Struct, frozen=True, kw_only=True):
    """The user that a token identifies. `name` and `groups` are prefixed with the provider name.

    subject:  for a person, the `sub` claim; for a CI job, the user that the matching rule names.
    """

    name: str
    groups: list[str]
    issuer: str
    subject: str


class GroupOverage(Unauthenticated):
    """The provider left the groups out of a token, as Entra ID does above 200 groups."""

    def __init__(self, user: str) -> None:
        super().__init__(
            f"group overage: {user} is in too many groups, so the provider left them out of the ID "
            "token; an administrator must make it send only the application's groups, or app roles"
        )


def derive_user(provider: Provider, claims: Mapping[str, Any]) -> ProviderUser:
    """Return the person or CI job behind a token. Errors: Unauthenticated."""
    if not provider.ClientID:
        return _derive_job_user(provider, claims)
    if not _is_valid_name(claims["sub"]):
        raise InvalidIdToken("its claim sub is invalid")
    name = f"{provider.Name}:{_read_name(provider, claims)}"
    groups = [f"{provider.Name}:{group}" for group in _read_groups(provider, claims, name)]
    return ProviderUser(name=name, groups=groups, issuer=provider.Issuer, subject=claims["sub"])


def needs_userinfo(policy: AccessPolicy, provider: Provider, claims: Mapping[str, Any]) -> bool:
    """Return whether an ID token lacks the name claim, or a groups claim that the policy uses."""
    name_claim, groups_claim = get_user_claim_names(provider)
    if _find_claim(claims, name_claim) is None:
        return True
    has_groups = _find_claim(claims, groups_claim) is not None
    prefix = f"{provider.Name}:"
    return not has_groups and any(grant.Group.startswith(prefix) for grant in policy.Grants)


def has_direct_grant(policy: AccessPolicy, provider: Provider, claims: Mapping[str, Any]) -> bool:
    """Return whether a token's user has a direct grant, and so can log in without groups."""
    name_claim, _ = get_user_claim_names(provider)
    name = _find_claim(claims, name_claim)
    return name is not None and any(g.User == f"{provider.Name}:{name}" for g in policy.Grants)


def verify_access_token(claims: Mapping[str, Any], access_token: str) -> None:
    """Reject an access token that does not match the ID token's `at_hash`, if present.

    With a token issued to another application, `/userinfo` could return different claims.
    Errors: InvalidIdToken.
    """
    if len(access_token) > MAX_TOKEN_BYTES or not _BEARER_TOKEN.fullmatch(access_token):
        raise InvalidIdToken("its access token is malformed")
    digests = (hashlib.new(name, access_token.encode()).digest() for name in _AT_HASH_ALGORITHMS)
    hashes = [urlsafe_b64encode(d[: len(d) // 2]).decode().rstrip("=") for d in digests]
    if "at_hash" in claims and str(claims["at_hash"]).rstrip("=") not in hashes:
        raise InvalidIdToken("it was issued with another access token, as its at_hash shows")


def merge_userinfo(claims: Mapping[str, Any], userinfo: Mapping[str, Any]) -> dict[str, Any]:
    """Fill in missing claims from `userinfo`, whose `sub` must match. Errors: InvalidIdToken."""
    if userinfo and userinfo.get("sub") != claims["sub"]:
        raise InvalidIdToken("its access token belongs to another person")
    return {**userinfo, **{name: value for name, value in claims.items() if value is not None}}


def _derive_job_user(provider: Provider, claims: Mapping[str, Any]) -> ProviderUser:
    rule = find_job_rule(provider.Rules, claims)
    if rule is None:
        names = (name for name in (*REPOSITORY_CLAIMS, *REF_CLAIMS) if claims.get(name))
        job = ", ".join(f"{name}={claims[name]}" for name in names) or f"sub={claims['sub']}"
        raise Unauthenticated(
            f"no rule of the provider {provider.Name} admits this job ({sanitize_line(job)})"
        )
    name = f"{provider.Name}:{rule.User}"
    return ProviderUser(name=name, groups=[], issuer=provider.Issuer, subject=rule.User)


def _read_name(provider: Provider, claims: Mapping[str, Any]) -> str:
    claim, _ = get_user_claim_names(provider)
    name = _find_claim(claims, claim)
    if name is None:
        raise InvalidIdToken(
            f"it lacks the claim {claim}: check name-claim and scopes of the provider "
            f"{provider.Name}; its claims are {', '.join(sorted(claims))}"
        )
    if not _is_valid_name(name):
        raise InvalidIdToken(f"{claim} must be up to {_MAX_NAME_LENGTH} printable characters")
    if claim == "email" and claims.get("email_verified", True) not in (True, "true"):
        raise InvalidIdToken(f"the provider has not verified the address {name}")
    return str(name)


def _read_groups(provider: Provider, claims: Mapping[str, Any], user: str) -> list[str]:
    _, claim = get_user_claim_names(provider)
    value = _find_claim(claims, claim)
    if value is None:
        is_distributed_claim = _find_claim(claims, f"_claim_names.{claim}") is not None
        if is_distributed_claim or (claim == DEFAULT_GROUPS_CLAIM and claims.get("hasgroups")):
            raise GroupOverage(user)
        return []
    groups: list[Any] = value if isinstance(value, list) else [value]
    if len(groups) > _MAX_GROUPS or not all(map(_is_valid_name, groups)):
        raise InvalidIdToken(
            f"{claim} must be a list of up to {_MAX_GROUPS} names, "
            f"each of up to {_MAX_NAME_LENGTH} printable characters"
        )
    return sorted(set(groups))


def _find_claim(claims: Mapping[str, Any], path: str) -> object:
    """Return the claim at a dotted path. Claim names, such as URLs, may themselves contain dots."""
    if path in claims:
        return claims[path]
    for name, value in claims.items():
        if isinstance(value, dict) and path.startswith(f"{name}."):
            return _find_claim(value, path.removeprefix(f"{name}."))
    return None


def _is_valid_name(name: object) -> bool:
    return isinstance(name, str) and 0 < len(name) <= _MAX_NAME_LENGTH and name.isprintable()
