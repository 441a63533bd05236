"""Users, tokens and logins on the in-memory cluster."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from manager.access.logins import operations
from manager.access.logins.certificates import log_in_with_token, start_session_with_token
from manager.access.logins.core import credentials, users
from manager.access.logins.core.tokens import Caller
from manager.access.logins.core.users import to_user_event
from manager.access.logins.operations import remove_expired_credentials
from manager.state.core.tables import USERS
from manager.state.core.watch import WatchFilter
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from manager.state.queries.scopes import get_access_policy
from skep.api.access.credentials import compute_credential_id
from skep.api.errors import Conflict, InvalidArgument, NotFound, PermissionDenied, Unauthenticated
from skep.api.types.auth.access import AccessPolicy, Grant, User
from skep.api.types.auth.logins import (
    GroupChange,
    SessionRequest,
    TokenLoginRequest,
    TokenResponse,
    TokenSpec,
    UserSpec,
)
from skep.pki.certificates import is_issued_by, load_certificate, new_csr, to_der
from skep.pki.keys import new_key
from skep.process.clock import SystemClock
from skep.process.tasks import wait_first
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster
from tests.support.waiting import until

ROOT = Caller("", is_admin=True)
NOW_S = NOW_NS // 10**9
HOUR_S = 3600
CSR = new_csr(new_key()).decode()
GRANTS = [
    Grant(User="alice", Role="viewer", Scope="*"),
    Grant(User="alice2", Role="viewer", Scope="*"),
    Grant(Group="alice", Role="viewer", Scope="*"),
]


@pytest.fixture
async def cluster() -> AsyncIterator[SmallCluster]:
    """Provide a cluster with a policy, and the users alice and bob."""
    settings = AccessSettings(id=ACCESS_SETTINGS_ID, policy=AccessPolicy(Grants=GRANTS))
    async with small_cluster() as cluster:
        await cluster.store.update(lambda tx: tx.access_settings.create(settings))
        for name in ("alice", "bob"):
            await operations.create_user(cluster.env, UserSpec(Name=name, Groups=["ops"]))
        yield cluster


async def create_token(cluster: SmallCluster, caller: Caller = ROOT, **spec) -> TokenResponse:
    return await operations.create_token(cluster.env, caller, TokenSpec(**spec))


async def redeem(cluster: SmallCluster, token: str, ttl_s: int = 0, csr: str = CSR) -> Caller:
    """Log in; return the caller that presents the certificate."""
    response = await log_in_with_token(
        cluster.env, TokenLoginRequest(Token=token, CSR=csr, TTL=ttl_s)
    )
    der = to_der(load_certificate(response.Certificate.encode()))
    return Caller(response.User, is_admin=False, credential_id=compute_credential_id(der))


async def log_in(cluster: SmallCluster, name: str = "alice") -> Caller:
    return await redeem(cluster, (await create_token(cluster, User=name, OneTime=True)).Token)


def list_ids(cluster: SmallCluster, caller: Caller = ROOT) -> set[str]:
    return {status.ID for status in operations.list_tokens(cluster.env, caller, "")}


def get_expiry(cluster: SmallCluster, caller: Caller) -> int:
    return cluster.store.view().credentials.require(caller.credential_id).credential.Expires


async def test_certificate_is_short_lived_backdated_and_signed_by_a_separate_ca(cluster) -> None:
    token = await create_token(cluster, User="alice", OneTime=True)

    response = await log_in_with_token(cluster.env, TokenLoginRequest(Token=token.Token, CSR=CSR))

    view, certificate = cluster.store.view(), load_certificate(response.Certificate.encode())
    authority = view.access_settings.require(ACCESS_SETTINGS_ID).authority_certificate
    node_root = view.clusters.require("c1").root.certificate
    assert certificate.subject.rfc4514_string() == "CN=alice"
    assert certificate.not_valid_before_utc.timestamp() == NOW_S - HOUR_S
    assert certificate.not_valid_after_utc.timestamp() == response.Expires == NOW_S + 12 * HOUR_S
    assert is_issued_by(certificate, load_certificate(authority.encode()))
    assert not is_issued_by(certificate, load_certificate(node_root.encode()))


async def test_one_time_token_serves_only_one_of_several_concurrent_logins(cluster) -> None:
    token = await create_token(cluster, User="alice", OneTime=True)

    results = await asyncio.gather(
        *(redeem(cluster, token.Token) for _ in range(3)), return_exceptions=True
    )

    assert [type(result) for result in results] == [Caller, Unauthenticated, Unauthenticated]
    assert list_ids(cluster) == {results[0].credential_id}


@pytest.mark.parametrize("flaw", [{"csr": "garbage"}, {"ttl_s": 25 * HOUR_S}, {"ttl_s": -1}])
async def test_invalid_login_does_not_use_the_token_up(cluster, flaw) -> None:
    token = await create_token(cluster, User="alice", OneTime=True)

    with pytest.raises(InvalidArgument):
        await redeem(cluster, token.Token, **flaw)

    assert list_ids(cluster) == {token.ID}


async def test_expired_token_and_a_stored_digest_allow_no_login(cluster) -> None:
    expired = await create_token(cluster, User="alice", TTL=60)
    valid = await create_token(cluster, User="alice")
    cluster.now_ns += 60 * 10**9

    for text in (expired.Token, valid.ID):
        with pytest.raises(Unauthenticated):
            await redeem(cluster, text)


async def test_without_a_policy_a_token_warns_and_allows_no_login(cluster) -> None:
    await cluster.store.update(lambda tx: tx.access_settings.remove(ACCESS_SETTINGS_ID))

    token = await create_token(cluster, User="alice")

    assert "access policy" in token.Warnings[0]
    with pytest.raises(Conflict, match="no access policy"):
        await redeem(cluster, token.Token)


async def test_token_is_neither_stored_nor_in_a_repr(cluster) -> None:
    token = await create_token(cluster, User="alice")

    secret = token.Token.removeprefix("skep_")

    assert len(bytes.fromhex(secret)) == 32
    assert secret not in repr([token, TokenLoginRequest(Token=token.Token, CSR="")])
    assert secret.encode() not in b"".join(cluster.store.snapshot())
    assert token.ID.encode() in b"".join(cluster.store.snapshot())


async def test_derived_credentials_never_outlive_the_first(cluster) -> None:
    first = await create_token(cluster, User="alice", TTL=HOUR_S)
    alice = await redeem(cluster, first.Token)
    second = await create_token(cluster, alice)

    assert get_expiry(cluster, alice) == second.Expires == first.Expires
    assert get_expiry(cluster, await redeem(cluster, second.Token)) == first.Expires
    with pytest.raises(PermissionDenied, match="cannot outlive the certificate of alice"):
        await create_token(cluster, alice, User="alice", TTL=HOUR_S + 1)


async def test_revocation_includes_the_derived_credentials_and_no_others(cluster) -> None:
    other = await log_in(cluster)
    first = await create_token(cluster, User="alice")
    alice = await redeem(cluster, first.Token)
    await redeem(cluster, (await create_token(cluster, alice)).Token)

    await operations.log_out(cluster.env, alice)

    assert list_ids(cluster) == {other.credential_id, first.ID}
    with pytest.raises(Unauthenticated):
        await create_token(cluster, alice)


@pytest.mark.parametrize("spec", [{"User": "bob"}, {"User": "nobody"}, {"OneTime": True}])
async def test_user_creates_no_foreign_or_one_time_token(cluster, spec) -> None:
    alice = await log_in(cluster)

    with pytest.raises(PermissionDenied, match="lacks the role admin"):
        await create_token(cluster, alice, **spec)


async def test_user_neither_sees_nor_revokes_foreign_credentials(cluster) -> None:
    alice, bob = await log_in(cluster), await log_in(cluster, "bob")

    assert list_ids(cluster, alice) == {alice.credential_id}
    assert list_ids(cluster, Caller("unix:alice", is_admin=False)) == set()
    with pytest.raises(PermissionDenied):
        operations.list_tokens(cluster.env, alice, "bob")
    with pytest.raises(NotFound):
        await operations.revoke(cluster.env, alice, bob.credential_id)
    await operations.revoke(cluster.env, ROOT, bob.credential_id[:12])
    assert list_ids(cluster) == {alice.credential_id}


async def test_providers_user_gets_no_token_or_group_from_an_administrator(cluster) -> None:
    user = User(ID="u1", Name="corp:carol", Issuer="https://sso.example")
    await cluster.store.update(lambda tx: users.save_user(tx, user))

    with pytest.raises(InvalidArgument, match="provider"):
        await create_token(cluster, User=user.Name, OneTime=True)
    with pytest.raises(InvalidArgument, match="provider"):
        await operations.update_user(cluster.env, user.Name, GroupChange(Add=["ops"]))


async def test_new_user_with_a_deleted_users_name_inherits_nothing(cluster) -> None:
    await log_in(cluster)
    token = await create_token(cluster, User="alice")

    await operations.remove_user(cluster.env, "alice")
    await operations.create_user(cluster.env, UserSpec(Name="alice"))

    alice = operations.list_users(cluster.env)[0]
    assert (alice.Name, alice.Groups, alice.Credentials) == ("alice", [], 0)
    assert get_access_policy(cluster.store.view()).Grants == GRANTS[1:]
    assert len(cluster.store.view().credentials) == 0
    with pytest.raises(Unauthenticated):
        await redeem(cluster, token.Token)


@pytest.mark.parametrize(
    "spec",
    [
        *(UserSpec(Name=name) for name in ("", "Alice", "unix:root", "anonymous", "a\n", "a" * 64)),
        UserSpec(Name="carol", Groups=["corp:admins"]),
        UserSpec(Name="carol", Groups=[f"g{number}" for number in range(101)]),
    ],
)
async def test_invalid_user_is_refused(cluster, spec) -> None:
    with pytest.raises(InvalidArgument):
        await operations.create_user(cluster.env, spec)


async def test_changes_of_a_user_are_events(cluster) -> None:
    with cluster.store.watch(WatchFilter(USERS)) as changes:
        await operations.create_user(cluster.env, UserSpec(Name="carol", Groups=["a", "b"]))
        await operations.update_user(cluster.env, "carol", GroupChange(Add=["c"], Remove=["a"]))
        groups = operations.list_users(cluster.env)[-1].Groups
        await operations.remove_user(cluster.env, "carol")
        events = [to_user_event(change) for batch in iter(changes.poll, []) for change in batch]

    assert groups == ["b", "c"]
    assert [(event.Action, event.Attributes["name"]) for event in events] == [
        ("create", "carol"),
        ("update", "carol"),
        ("remove", "carol"),
    ]


async def test_tokens_are_limited_but_expired_ones_do_not_count(cluster, monkeypatch) -> None:
    monkeypatch.setattr(credentials, "MAX_TOKENS_PER_USER", 2)
    for ttl_s in (60, 600):
        await create_token(cluster, User="alice", TTL=ttl_s)

    with pytest.raises(Conflict, match="alice has 2 tokens"):
        await create_token(cluster, User="alice")
    cluster.now_ns += 60 * 10**9
    await create_token(cluster, User="alice")

    assert len(cluster.store.view().credentials) == 2


async def test_login_at_the_limit_revokes_the_oldest_unrelated_certificate(
    cluster, monkeypatch
) -> None:
    monkeypatch.setattr(credentials, "MAX_CERTIFICATES_PER_USER", 3)
    logins = []
    for _ in range(3):
        cluster.now_ns += 1
        logins.append(await log_in(cluster))
    token = await create_token(cluster, logins[0])

    logins.append(await redeem(cluster, token.Token))

    assert list_ids(cluster) == {token.ID, *(logins[n].credential_id for n in (0, 2, 3))}


async def test_login_that_descends_from_all_certificates_is_refused_at_the_limit(
    cluster, monkeypatch
) -> None:
    monkeypatch.setattr(credentials, "MAX_CERTIFICATES_PER_USER", 1)
    token = await create_token(cluster, await log_in(cluster))

    with pytest.raises(Conflict, match="alice has 1 certificates"):
        await redeem(cluster, token.Token)


async def test_users_and_credentials_of_the_cluster_are_limited(cluster, monkeypatch) -> None:
    monkeypatch.setattr(credentials, "MAX_CREDENTIALS", 1)
    monkeypatch.setattr(users, "MAX_USERS", 2)
    await create_token(cluster, User="alice")

    with pytest.raises(Conflict, match="limit"):
        await create_token(cluster, User="bob")
    with pytest.raises(Conflict, match="limit"):
        await operations.create_user(cluster.env, UserSpec(Name="carol"))


async def test_loop_removes_only_expired_credentials(cluster) -> None:
    expired = await create_token(cluster, User="alice", TTL=60)
    valid = await create_token(cluster, User="bob", TTL=61)
    cluster.now_ns += 60 * 10**9

    await wait_first(
        remove_expired_credentials(cluster.store, SystemClock()),
        until(lambda: expired.ID not in cluster.store.view().credentials),
    )

    assert valid.ID in cluster.store.view().credentials


async def start_session(cluster: SmallCluster, token: TokenResponse) -> TokenResponse:
    return await start_session_with_token(cluster.env, SessionRequest(Token=token.Token))


async def test_session_uses_up_a_one_time_token_and_cannot_be_renewed(cluster) -> None:
    session = await start_session(cluster, await create_token(cluster, User="alice", OneTime=True))

    with pytest.raises(Unauthenticated):
        await start_session(cluster, session)
    with pytest.raises(Unauthenticated):
        await redeem(cluster, session.Token)

    assert (session.Expires, list_ids(cluster)) == (NOW_S + 12 * HOUR_S, {session.ID})


async def test_session_expires_and_is_revoked_with_its_token(cluster) -> None:
    token = await create_token(cluster, User="alice", TTL=60)
    session = await start_session(cluster, token)

    await operations.revoke(cluster.env, ROOT, token.ID)

    assert (session.Expires, list_ids(cluster)) == (token.Expires, set())


async def test_sessions_displace_only_older_sessions(cluster, monkeypatch) -> None:
    monkeypatch.setattr(credentials, "MAX_SESSIONS_PER_USER", 2)
    monkeypatch.setattr(credentials, "MAX_TOKENS_PER_USER", 2)
    certificate, token = await log_in(cluster), await create_token(cluster, User="alice")

    sessions = []
    for _ in range(3):
        cluster.now_ns += 1
        sessions.append((await start_session(cluster, token)).ID)
    second_token = await create_token(cluster, User="alice")

    assert list_ids(cluster) == {
        certificate.credential_id,
        token.ID,
        second_token.ID,
        *sessions[1:],
    }
