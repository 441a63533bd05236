"""Logins with ID tokens, on the manager's store."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import AsyncIterator
from hashlib import sha256

import pytest
from msgspec.structs import replace

from manager.access.logins.operations import remove_user
from manager.access.oidc.login import log_in_with_id_token, start_session_with_id_token
from manager.access.policy import apply_policy
from skep.api.errors import InvalidArgument, NotFound, PermissionDenied, Unauthenticated
from skep.api.oidc.discovery import ProviderUnavailable, derive_nonce, derive_session_nonce
from skep.api.types.auth.access import AccessPolicy, Grant, User
from skep.api.types.auth.logins import (
    IdTokenLoginRequest,
    IdTokenSessionRequest,
    LoginResponse,
    TokenResponse,
)
from skep.api.types.auth.providers import JobRule, Provider
from skep.client.login.keys import create_key_and_request
from tests.fakes.id_tokens import KEYCLOAK, build_github_claims
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster

CSR = create_key_and_request()[1]
CORP = Provider(Name="corp", Issuer=KEYCLOAK["iss"], ClientID="skep")
RULE = JobRule(User="shop", Claims={"repository_id": "123456", "ref": "refs/tags/v*"})
CI = Provider(Name="ci", Issuer="https://ci.example.com", Audience="prod", Rules=[RULE])
POLICY = AccessPolicy(
    Providers=[CORP, CI],
    Grants=[
        Grant(Group="corp:/teams/shop", Role="viewer", Scope="*"),
        Grant(User="ci:shop", Role="viewer", Scope="*"),
    ],
)


@pytest.fixture
async def cluster() -> AsyncIterator[SmallCluster]:
    async with small_cluster() as cluster:
        await apply_policy(cluster.env, POLICY)
        yield cluster


async def redeem(cluster: SmallCluster, token: str, **fields: object) -> LoginResponse:
    request = IdTokenLoginRequest(**{"Provider": "corp", "IDToken": token, "CSR": CSR, **fields})
    return await log_in_with_id_token(cluster.env, request, lambda **_: None)


async def log_in(cluster: SmallCluster, **claims: object) -> LoginResponse:
    return await redeem(cluster, cluster.id_tokens.sign(KEYCLOAK | claims))


async def log_in_job(cluster: SmallCluster, **job: str) -> LoginResponse:
    claims = {"iss": CI.Issuer, "aud": CI.Audience, **build_github_claims(**job)}
    return await redeem(cluster, cluster.id_tokens.sign(claims), Provider="ci")


def list_users(cluster: SmallCluster) -> list[User]:
    return [stored.user for stored in cluster.store.view().users]


async def test_next_login_replaces_the_name_and_groups_of_the_same_user(cluster: SmallCluster):
    assert (await log_in(cluster)).User == "corp:alice"
    [user] = list_users(cluster)

    await log_in(cluster, preferred_username="alicia", groups=["/teams/shop", "ops"])

    groups = ["corp:/teams/shop", "corp:ops"]
    assert list_users(cluster) == [replace(user, Name="corp:alicia", Groups=groups)]
    assert cluster.store.view().credentials.count(user=user.ID) == 2


async def test_name_with_grants_is_not_freed_by_a_rename(cluster: SmallCluster) -> None:
    grant = Grant(User="corp:alice", Role="admin", Scope="*")
    await apply_policy(cluster.env, replace(POLICY, Grants=[*POLICY.Grants, grant]))
    await log_in(cluster)

    with pytest.raises(PermissionDenied, match="has grants under the old name"):
        await log_in(cluster, preferred_username="alicia")

    assert [user.Name for user in list_users(cluster)] == ["corp:alice"]


@pytest.mark.parametrize("name", ["alice", "Alice"])
async def test_other_subject_gets_a_name_only_once_its_user_is_removed(
    cluster: SmallCluster, name: str
) -> None:
    await log_in(cluster)
    [old] = list_users(cluster)
    with pytest.raises(PermissionDenied, match=r"another account.*`skep user rm corp:alice`"):
        await log_in(cluster, sub="other", preferred_username=name)
    assert list_users(cluster) == [old]

    await remove_user(cluster.env, "corp:alice")
    await log_in(cluster, sub="other", preferred_username=name)

    assert [user.ID == old.ID for user in list_users(cluster)] == [False]
    assert len(cluster.store.view().credentials) == 1


async def test_person_without_a_grant_is_refused_and_not_stored(cluster: SmallCluster) -> None:
    with pytest.raises(PermissionDenied, match=r"corp:alice has no grant .*\(groups: corp:wiki\)"):
        await log_in(cluster, groups=["wiki"])

    view = cluster.store.view()
    assert (len(view.users), len(view.credentials), len(view.used_id_tokens)) == (0, 0, 0)


async def test_refused_login_still_takes_lost_groups_from_earlier_credentials(
    cluster: SmallCluster,
):
    await log_in(cluster)

    with pytest.raises(PermissionDenied, match="groups: none"):
        await log_in(cluster, groups=[])

    assert [user.Groups for user in list_users(cluster)] == [[]]


async def test_group_overage_changes_nothing(cluster: SmallCluster) -> None:
    await log_in(cluster)
    users = list_users(cluster)

    with pytest.raises(Unauthenticated, match="group overage"):
        await log_in(cluster, groups=None, _claim_names={"groups": "src1"})

    assert list_users(cluster) == users


async def test_token_logs_in_once_and_is_forgotten_after_its_expiry(cluster: SmallCluster) -> None:
    token = cluster.id_tokens.sign(KEYCLOAK)
    with pytest.raises(InvalidArgument):
        await redeem(cluster, token, CSR="no request")
    await redeem(cluster, token)
    await remove_user(cluster.env, "corp:alice")

    with pytest.raises(Unauthenticated, match="already been used"):
        await redeem(cluster, token)

    cluster.now_ns += 360 * 10**9
    await log_in(cluster)
    assert len(cluster.store.view().used_id_tokens) == 1
    with pytest.raises(Unauthenticated, match="expired"):
        await redeem(cluster, token)


async def test_token_with_a_nonce_fits_only_its_own_signing_request(cluster: SmallCluster) -> None:
    token = cluster.id_tokens.sign(KEYCLOAK | {"nonce": derive_nonce(CSR)})

    with pytest.raises(Unauthenticated, match="another login"):
        await redeem(cluster, token, CSR=create_key_and_request()[1])
    with pytest.raises(Unauthenticated, match="another login"):
        await redeem(cluster, cluster.id_tokens.sign(KEYCLOAK), HasNonce=True)
    assert (await redeem(cluster, token, HasNonce=True)).User == "corp:alice"


@pytest.mark.parametrize(
    ("lifetime", "ttl_s", "hours"), [("", 0, 8), ("20h", 0, 20), ("", 3600, 1), ("2h", 86400, 2)]
)
async def test_provider_limits_the_certificates_lifetime(
    cluster: SmallCluster, lifetime: str, ttl_s: int, hours: int
) -> None:
    providers = [replace(CORP, Lifetime=lifetime), CI]
    await apply_policy(cluster.env, replace(POLICY, Providers=providers))

    response = await redeem(cluster, cluster.id_tokens.sign(KEYCLOAK), TTL=ttl_s)

    assert response.Expires == NOW_NS // 10**9 + hours * 3600


async def test_jobs_of_a_rule_share_a_user_and_other_jobs_are_refused(
    cluster: SmallCluster,
) -> None:
    await log_in_job(cluster, ref="refs/tags/v1")
    await log_in_job(cluster, ref="refs/tags/v2")

    with pytest.raises(Unauthenticated, match=r"no rule of the provider ci .*repository_id=7"):
        await log_in_job(cluster, repository_id="7", ref="refs/tags/v1")
    with pytest.raises(Unauthenticated, match="ref=refs/heads/main"):
        await log_in_job(cluster)
    assert [user.Name for user in list_users(cluster)] == ["ci:shop"]


async def test_token_counts_only_at_its_own_provider(cluster: SmallCluster) -> None:
    token = cluster.id_tokens.sign(KEYCLOAK)

    with pytest.raises(Unauthenticated, match="its iss is"):
        await redeem(cluster, token, Provider="ci")
    with pytest.raises(NotFound, match="no provider other"):
        await redeem(cluster, token, Provider="other")


@pytest.mark.parametrize(
    ("providers", "removed", "kept"),
    [
        ([replace(CORP, Issuer="https://new.example.com"), CI], "corp:alice", "ci:shop"),
        ([CORP, replace(CI, Rules=[replace(RULE, User="wiki")])], "ci:shop", "corp:alice"),
    ],
)
async def test_policy_removes_the_users_that_it_no_longer_provides_for(
    cluster: SmallCluster, providers: list[Provider], removed: str, kept: str
) -> None:
    await log_in(cluster)
    await log_in_job(cluster, ref="refs/tags/v1")

    change = await apply_policy(cluster.env, replace(POLICY, Providers=providers))

    assert change.Warnings[0].endswith(f"whose provider or rule is no longer in it: {removed}")
    assert [user.Name for user in list_users(cluster)] == [kept]
    assert len(cluster.store.view().credentials) == 1


async def start_session(
    cluster: SmallCluster, token: str, secret: str, provider: str = "corp"
) -> TokenResponse:
    request = IdTokenSessionRequest(Provider=provider, IDToken=token, Secret=secret)
    return await start_session_with_id_token(cluster.env, request, lambda **_: None)


async def test_id_token_starts_one_session_with_the_providers_lifetime(cluster) -> None:
    token = cluster.id_tokens.sign(KEYCLOAK | {"nonce": derive_session_nonce("secret")})

    session = await start_session(cluster, token, "secret")

    assert (session.User, session.Expires) == ("corp:alice", NOW_NS // 10**9 + 8 * 3600)
    with pytest.raises(Unauthenticated, match="already been used"):
        await start_session(cluster, token, "secret")


@pytest.mark.parametrize("claims", [{}, {"nonce": derive_nonce(CSR)}], ids=["none", "certificate"])
async def test_session_needs_its_own_nonce(cluster: SmallCluster, claims: dict) -> None:
    with pytest.raises(Unauthenticated, match="another login"):
        await start_session(cluster, cluster.id_tokens.sign(KEYCLOAK | claims), CSR)


async def test_job_gets_no_session(cluster: SmallCluster) -> None:
    with pytest.raises(InvalidArgument, match="for CI jobs"):
        await start_session(cluster, "token", "secret", "ci")


THIN = {"groups": None, "preferred_username": None}


@pytest.mark.parametrize("claims", [THIN, {"groups": None}])
async def test_claims_that_a_token_lacks_come_from_userinfo(cluster: SmallCluster, claims: dict):
    cluster.id_tokens.userinfo["access"] = KEYCLOAK
    at_hash = urlsafe_b64encode(sha256(b"access").digest()[:16]).decode().rstrip("=")
    token = cluster.id_tokens.sign(KEYCLOAK | claims | {"at_hash": at_hash})

    assert (await redeem(cluster, token, AccessToken="access")).User == "corp:alice"
    assert [user.Groups for user in list_users(cluster)] == [["corp:/teams/shop"]]


async def test_session_gets_claims_from_userinfo(cluster: SmallCluster):
    cluster.id_tokens.userinfo["access"] = KEYCLOAK
    token = cluster.id_tokens.sign(KEYCLOAK | THIN | {"nonce": derive_session_nonce("secret")})
    request = IdTokenSessionRequest(
        Provider="corp", IDToken=token, Secret="secret", AccessToken="access"
    )

    await start_session_with_id_token(cluster.env, request, lambda **_: None)

    assert [user.Groups for user in list_users(cluster)] == [["corp:/teams/shop"]]


async def test_userinfo_never_overrides_the_token(cluster: SmallCluster):
    cluster.id_tokens.userinfo["access"] = KEYCLOAK | {"preferred_username": "bob"}
    token = cluster.id_tokens.sign(KEYCLOAK | {"groups": None})

    assert (await redeem(cluster, token, AccessToken="access")).User == "corp:alice"


@pytest.mark.parametrize(
    ("claims", "access_token", "reason"),
    [
        ({"sub": "bob"}, "access", "belongs to another person"),
        ({"at_hash": "other"}, "access", "issued with another access token"),
        ({}, "a\nb", "malformed"),
    ],
)
async def test_access_token_of_another_login_is_refused(
    cluster: SmallCluster, claims: dict, access_token: str, reason: str
):
    cluster.id_tokens.userinfo["access"] = KEYCLOAK
    token = cluster.id_tokens.sign(KEYCLOAK | THIN | claims)

    with pytest.raises(Unauthenticated, match=reason):
        await redeem(cluster, token, AccessToken=access_token)


async def test_outage_of_userinfo_takes_no_groups_away(cluster: SmallCluster):
    await log_in(cluster)
    before = list_users(cluster)

    with pytest.raises(ProviderUnavailable):
        await redeem(cluster, cluster.id_tokens.sign(KEYCLOAK | {"groups": None}), AccessToken="a")

    assert list_users(cluster) == before


async def test_user_with_a_grant_of_their_own_needs_no_userinfo(cluster: SmallCluster):
    own = Grant(User="corp:alice", Role="viewer", Scope="*")
    await apply_policy(cluster.env, replace(POLICY, Grants=[*POLICY.Grants, own]))
    token = cluster.id_tokens.sign(KEYCLOAK | {"groups": None})

    assert (await redeem(cluster, token, AccessToken="a")).User == "corp:alice"
