"""Users and groups from the tokens of each provider, configured as providers.md says."""

from __future__ import annotations

from pathlib import Path

import pytest
from joserfc.jwk import KeySet
from msgspec.structs import replace

from manager.access.oidc.core.claims import GroupOverage, ProviderUser, derive_user
from manager.access.oidc.core.providers import validate_provider
from manager.access.oidc.core.tokens import verify_id_token
from skep.api.errors import Unauthenticated
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.auth.providers import Provider
from skep.client.policy_file import read_policy_file
from tests.fakes.id_tokens import (
    ENTRA,
    ENTRA_GROUP,
    ENTRA_OVERAGE,
    KEYCLOAK,
    OKTA,
    build_github_claims,
    build_gitlab_claims,
    generate_key,
    sign_id_token,
)
from tests.manual.pages import example

KEY = generate_key(is_rsa=True)
CORP = Provider(Name="corp", Issuer=KEYCLOAK["iss"], ClientID="skep")
GITHUB = {"iss": "https://token.actions.githubusercontent.com", "aud": "https://skep.example.com"}
GITLAB = {"iss": "https://gitlab.com", "aud": "https://skep.example.com"}


def derive(provider: Provider, claims: dict) -> ProviderUser:
    token = verify_id_token(sign_id_token(KEY, claims, 1000), provider, KeySet([KEY]), 1000)
    return derive_user(provider, token.claims)


@pytest.mark.parametrize(
    ("recipe", "claims", "name", "groups"),
    [
        (
            example("providers.md", "okta"),
            OKTA,
            "okta:alice@example.com",
            ["okta:Everyone", "okta:shop"],
        ),
        (example("providers.md", "entra"), ENTRA, "entra:alice@example.com", ["entra:shop"]),
        (
            example("providers.md", "entra"),
            ENTRA_OVERAGE,
            "entra:alice@example.com",
            ["entra:shop"],
        ),
        (example("providers.md", "keycloak"), KEYCLOAK, "corp:alice", ["corp:/teams/shop"]),
        (example("single-sign-on.md", "github"), GITHUB | build_github_claims(), "github:shop", []),
        (example("providers.md", "gitlab"), GITLAB | build_gitlab_claims(), "gitlab:shop", []),
    ],
    ids=["okta", "entra", "entra-overage", "keycloak", "github", "gitlab"],
)
def test_recipe_reads_its_providers_token(
    recipe: str, claims: dict, name: str, groups: list[str], tmp_path: Path
) -> None:
    (tmp_path / "access.yaml").write_text(recipe)
    [provider] = read_policy_file(str(tmp_path / "access.yaml"), AccessPolicy).Providers
    validate_provider(provider)

    user = derive(provider, claims)

    assert (user.name, user.groups) == (name, groups)


@pytest.mark.parametrize("claims", [ENTRA_OVERAGE, ENTRA | {"groups": None, "hasgroups": True}])
def test_group_overage_is_not_taken_for_no_groups(claims: dict) -> None:
    provider = Provider(Name="entra", Issuer=ENTRA["iss"], ClientID=ENTRA["aud"])

    assert derive(provider, ENTRA).groups == [f"entra:{ENTRA_GROUP}"]
    with pytest.raises(GroupOverage, match=r"group overage: entra:alice@example\.com"):
        derive(provider, claims)


@pytest.mark.parametrize(
    ("path", "claims", "groups"),
    [
        ("realm_access.roles", {}, ["corp:offline_access", "corp:shop"]),
        ("resource_access.a.b.roles", {"resource_access": {"a.b": {"roles": ["x"]}}}, ["corp:x"]),
        ("https://example.com/groups", {"https://example.com/groups": ["x", "x"]}, ["corp:x"]),
        ("groups", {"groups": "one"}, ["corp:one"]),
        ("groups", {"groups": None}, []),
    ],
)
def test_groups_claim_may_be_nested_or_a_url(path: str, claims: dict, groups: list[str]) -> None:
    assert derive(replace(CORP, GroupsClaim=path), KEYCLOAK | claims).groups == groups


@pytest.mark.parametrize(
    ("name_claim", "claims", "reason"),
    [
        ("", {"preferred_username": None}, "lacks the claim preferred_username: check name-claim"),
        ("", {"preferred_username": "a\x1b[2J"}, "printable"),
        ("", {"preferred_username": ["alice"]}, "printable"),
        ("", {"sub": "x" * 300}, "sub is invalid"),
        ("", {"groups": [{"name": "shop"}]}, "groups must be a list"),
        ("", {"groups": [str(number) for number in range(1001)]}, "up to 1000 names"),
        ("email", {"email": "a@example.com", "email_verified": False}, "has not verified"),
        ("email", {"email": "a@example.com", "email_verified": "false"}, "has not verified"),
    ],
)
def test_unusable_name_or_groups_are_refused(name_claim: str, claims: dict, reason: str) -> None:
    with pytest.raises(Unauthenticated, match=reason):
        derive(replace(CORP, NameClaim=name_claim), KEYCLOAK | claims)
