"""Validate the providers of an access policy, apply their defaults, and report their failures.

A provider's rules map the claims in a CI job's token to a user. One issuer signs the tokens of all
repositories, and a job chooses its own audience, so only the claims that a rule requires keep other
repositories out. Claim names follow GitHub Actions and GitLab CI.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from manager.reporting.finding import FindingSubject
from skep.api.access.identity import CERTIFICATE_PREFIX, UNIX_PREFIX
from skep.api.access.principal import SERVICE_PREFIX
from skep.api.errors import InvalidArgument
from skep.api.labels.value_types import parse_duration
from skep.api.oidc.discovery import is_loopback_redirect, is_secure_url
from skep.api.types.auth.providers import JobRule, LoginProvider, Provider
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

REPOSITORY_CLAIMS: Final = ("repository_id", "repository", "project_id", "project_path")
REF_CLAIMS: Final = ("ref", "ref_path", "environment")

_USER: Final = re.compile(r"[a-z0-9][a-z0-9_.-]{0,63}")
_WILDCARD: Final = "*"
_NAMED_REF: Final = re.compile(r"refs/(?:heads|tags)/[^*]")

DEFAULT_GROUPS_CLAIM: Final = "groups"
_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_.-]{0,31}")
_SCOPE: Final = re.compile(r"[!#-\[\]-~]{1,256}")  # RFC 6749, section 3.3
_RESERVED_PREFIXES: Final = (UNIX_PREFIX, CERTIFICATE_PREFIX, SERVICE_PREFIX)
_DEFAULT_SCOPES: Final = ("profile", "email")
_DEFAULT_REDIRECT_URI: Final = "http://127.0.0.1/callback"
_USER_LIFETIME_S: Final = 8 * 3600
_JOB_LIFETIME_S: Final = 3600
_MIN_LIFETIME_S: Final = 60
_MAX_LIFETIME_S: Final = 24 * 3600
_MAX_RULES: Final = 1000


def find_rule_problem(rule: JobRule) -> str:
    """Return the reason why a rule is invalid or admits too many jobs; "" if there is none."""
    claims = rule.Claims
    if not _USER.fullmatch(rule.User):
        return "user must be a name of lowercase letters, digits, dots, hyphens and underscores"
    for name, value in claims.items():
        if not value or _WILDCARD in value[:-1]:
            return f"the claim {name} needs a value, in which * may only be the last character"
    if all(claims.get(name, _WILDCARD).endswith(_WILDCARD) for name in REPOSITORY_CLAIMS):
        return (
            "it would admit the jobs of other repositories: "
            f"give an exact value to one of the claims {', '.join(REPOSITORY_CLAIMS)}"
        )
    if not _restricts_ref(claims):
        return (
            "it would admit the jobs of any branch: name a branch or tag in ref (GitHub) or "
            "ref_path (GitLab), as in refs/heads/main or refs/tags/v*, or name an environment"
        )
    return ""


def find_job_rule(rules: Iterable[JobRule], claims: Mapping[str, object]) -> JobRule | None:
    """Return the first rule that a token's claims satisfy, or None."""
    for rule in rules:
        if all(_matches(claims.get(name), pattern) for name, pattern in rule.Claims.items()):
            return rule
    return None


def _restricts_ref(claims: Mapping[str, str]) -> bool:
    if claims.get("environment", _WILDCARD) != _WILDCARD:
        return True
    if any(_NAMED_REF.match(claims.get(name, "")) for name in ("ref", "ref_path")):
        return True
    # GitLab's `ref` is a short name, which a tag and a branch can share.
    ref = claims.get("ref", _WILDCARD)
    is_short_name = ref != _WILDCARD and not "refs/".startswith(ref.removesuffix(_WILDCARD)[:5])
    return is_short_name and claims.get("ref_type") in ("branch", "tag")


def _matches(value: object, pattern: str) -> bool:
    if isinstance(value, int):  # the policy stores numbers and Booleans as strings
        value = str(value).lower()
    if not isinstance(value, str) or not value:
        return False
    return value.startswith(pattern[:-1]) if pattern.endswith(_WILDCARD) else value == pattern


def validate_provider(provider: Provider) -> None:
    """Check a provider's settings, without contacting it. Errors: InvalidArgument."""
    problem = _find_common_problem(provider) or (
        _find_client_problem(provider) if provider.ClientID else _find_job_problem(provider)
    )
    if problem:
        raise InvalidArgument(sanitize_line(f"provider {provider.Name[:64]}: {problem}"))


def get_lifetime_s(provider: Provider) -> int:
    """Return the lifetime of a login's certificate; 0 if the setting is invalid."""
    if not provider.Lifetime:
        return _USER_LIFETIME_S if provider.ClientID else _JOB_LIFETIME_S
    return (parse_duration(provider.Lifetime) or 0) // SECOND_NS


def get_user_claim_names(provider: Provider) -> tuple[str, str]:
    """Return the names of the username claim and the groups claim."""
    return provider.NameClaim or "preferred_username", provider.GroupsClaim or DEFAULT_GROUPS_CLAIM


def describe_provider(provider: Provider) -> LoginProvider:
    """Return a provider's public settings, with defaults applied. The rules stay private."""
    if not provider.ClientID:
        return LoginProvider(
            Name=provider.Name, Issuer=provider.Issuer, CA=provider.CA, Audience=provider.Audience
        )
    return LoginProvider(
        Name=provider.Name,
        Issuer=provider.Issuer,
        CA=provider.CA,
        ClientID=provider.ClientID,
        PublicClientSecret=provider.PublicClientSecret,
        Scopes=list(dict.fromkeys(["openid", *(provider.Scopes or _DEFAULT_SCOPES)])),
        RedirectURI=provider.RedirectURI or _DEFAULT_REDIRECT_URI,
        Claims=list(get_user_claim_names(provider)),
    )


def check_providers(failures: Mapping[str, str]) -> Iterator[Finding]:
    """Report each provider whose last key fetch failed. `failures` is keyed by provider name."""
    for name, failure in failures.items():
        if failure:
            message = f"the last login could not fetch the keys of the provider {name}: {failure}"
            yield FindingSubject("cluster").report(
                FindingLevel.WARNING, "provider-unavailable", message, "skep access show"
            )


def _find_common_problem(provider: Provider) -> str:
    if not _NAME.fullmatch(provider.Name):
        return "a name has up to 32 lowercase letters, digits, dots, hyphens and underscores"
    if f"{provider.Name}:" in _RESERVED_PREFIXES:
        return "this name is reserved for other users: choose another"
    if not is_secure_url(provider.Issuer) or re.search("[?#]", provider.Issuer):
        return "issuer must be an HTTPS address without a user, query or fragment"
    if provider.CA and (
        "-----BEGIN CERTIFICATE-----" not in provider.CA or "PRIVATE KEY" in provider.CA
    ):
        return "ca must hold certificates in PEM format, and no private key"
    if not _MIN_LIFETIME_S <= get_lifetime_s(provider) <= _MAX_LIFETIME_S:
        return "lifetime must be a duration from 1m to 24h, such as 8h"
    return ""


def _find_client_problem(provider: Provider) -> str:
    if provider.Audience or provider.Rules:
        return "client-id is for people, and audience and rules for CI jobs: define two providers"
    if not all(_SCOPE.fullmatch(scope) for scope in provider.Scopes):
        return "scopes must be a list of single words, such as [profile, groups]"
    if provider.RedirectURI and not is_loopback_redirect(provider.RedirectURI):
        return "redirect-uri must be a loopback address, such as http://localhost:8250/callback"
    return ""


def _find_job_problem(provider: Provider) -> str:
    if not (provider.Audience and provider.Rules):
        return "set client-id for people, or audience and rules for CI jobs"
    client_settings = {
        "public-client-secret": provider.PublicClientSecret,
        "scopes": provider.Scopes,
        "redirect-uri": provider.RedirectURI,
        "name-claim": provider.NameClaim,
        "groups-claim": provider.GroupsClaim,
    }
    for key, value in client_settings.items():
        if value:
            return f"{key} applies only to a provider with a client-id"
    if len(provider.Rules) > _MAX_RULES:
        return f"it has more than {_MAX_RULES} rules"
    for number, rule in enumerate(provider.Rules, 1):
        if problem := find_rule_problem(rule):
            return f"rule {number}: {problem}"
    return ""
