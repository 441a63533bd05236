"""The validation and the defaults of a policy's providers."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.access.oidc.core.providers import describe_provider, get_lifetime_s, validate_provider
from skep.api.errors import InvalidArgument
from skep.api.types.auth.providers import JobRule, LoginProvider, Provider

PEOPLE = Provider(Name="corp", Issuer="https://sso.example.com", ClientID="skep")
RULE = JobRule(User="shop", Claims={"repository_id": "1", "ref": "refs/heads/main"})
JOBS = Provider(Name="ci", Issuer="https://ci.example.com", Audience="skep", Rules=[RULE])


@pytest.mark.parametrize(
    ("provider", "problem"),
    [
        (replace(PEOPLE, Name="a:b"), "a name has"),
        (replace(PEOPLE, Name="unix"), "reserved"),
        (replace(PEOPLE, Name="cert"), "reserved"),
        (replace(PEOPLE, Name="service"), "reserved"),
        (replace(PEOPLE, Issuer="http://sso.example.com"), "HTTPS"),
        (replace(PEOPLE, Issuer="https://ann:hunter2@sso.example.com"), "HTTPS"),
        (replace(PEOPLE, Issuer="https://sso.example.com?a=b"), "HTTPS"),
        (replace(PEOPLE, Issuer="https://sso.example.com:port"), "HTTPS"),
        (replace(PEOPLE, CA="ca.pem"), "PEM"),
        (replace(PEOPLE, Lifetime="soon"), "lifetime"),
        (replace(PEOPLE, Lifetime="2d"), "lifetime"),
        (replace(PEOPLE, Scopes=["profile groups"]), "single words"),
        (replace(PEOPLE, RedirectURI="http://sso.example.com/callback"), "loopback"),
        (replace(PEOPLE, Rules=[RULE]), "two providers"),
        (replace(PEOPLE, ClientID=""), "set client-id"),
        (replace(JOBS, Rules=[]), "audience and rules"),
        (replace(JOBS, GroupsClaim="groups"), "groups-claim applies only"),
        (replace(JOBS, Rules=[RULE, JobRule(User="any", Claims={})]), "rule 2: it would admit"),
    ],
)
def test_invalid_provider_is_refused_with_the_reason(provider: Provider, problem: str) -> None:
    with pytest.raises(InvalidArgument, match=problem) as refusal:
        validate_provider(provider)

    assert "hunter2" not in refusal.value.message


@pytest.mark.parametrize(
    ("provider", "lifetime_s"),
    [(PEOPLE, 8 * 3600), (JOBS, 3600), (replace(JOBS, Lifetime="15m"), 900)],
)
def test_valid_provider_has_a_lifetime(provider: Provider, lifetime_s: int) -> None:
    validate_provider(provider)

    assert get_lifetime_s(provider) == lifetime_s


def test_public_description_has_defaults_and_no_rules() -> None:
    assert describe_provider(PEOPLE).Scopes == ["openid", "profile", "email"]
    assert describe_provider(replace(PEOPLE, Scopes=["a", "openid"])).Scopes == ["openid", "a"]
    assert describe_provider(JOBS) == LoginProvider(Name="ci", Issuer=JOBS.Issuer, Audience="skep")
