"""The state machine of a lease."""

from __future__ import annotations

import math

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from joserfc import jwt
from joserfc.jwk import OctKey
from msgspec.structs import replace

from agent.secrets.leases.core.lease import (
    Lease,
    LeaseAction,
    activate,
    describe_problem,
    plan_action,
    record_failure,
    record_refusal,
    record_renewal,
    record_revocation,
    retire,
    start_term,
)
from agent.secrets.leases.core.requests import LeasedSecret, LeaseRequest
from skep.api.compatibility import CompatibilityLevel
from skep.vault.core.responses import VaultResponse
from skep.vault.core.settings import VaultSettings
from skep.vault.core.values import UnusableValue

REQUEST = LeaseRequest(path="a/b", secrets=(LeasedSecret("s", "db", "", ""),))
EPOCH_S = 1_700_000_000
randoms = st.floats(0, 1, exclude_max=True)


def log_in(ttl_s: float = 1000, random: float = 0) -> Lease:
    term = start_term(ttl_s, 0, random, is_renewable=True)
    vault = VaultSettings(address="https://vault")
    return Lease(number=1, request=REQUEST, vault=vault, token="t0ken", token_term=term)


def take(ttl_s: int = 100, token_ttl_s: int = 1000, random: float = 0) -> Lease:
    response = VaultResponse(data={"key": "v4lue"}, lease_id="l", ttl_s=ttl_s, is_renewable=True)
    return activate(log_in(token_ttl_s, random), response, 0, EPOCH_S, random)


def issue(lifetime_s: int) -> Lease:
    response = VaultResponse(data={"certificate": "PEM", "expiration": EPOCH_S + lifetime_s})
    return activate(log_in(), response, 0, EPOCH_S, 0)


@given(randoms)
def test_renewal_is_due_near_two_thirds(random: float) -> None:
    time_s, action = plan_action(take(random=random), 0)

    assert action is LeaseAction.RENEW_LEASE
    assert 60 <= time_s <= 70.001


@given(
    ttl_s=st.integers(10, 1000),
    token_ttl_s=st.integers(10, 1000),
    extra_s=st.integers(0, 5000),
    token_extra_s=st.integers(0, 5000),
    random=randoms,
)
def test_successor_is_due_well_before_either_maximum_age(
    ttl_s: int, token_ttl_s: int, extra_s: int, token_extra_s: int, random: float
) -> None:
    limits = {
        LeaseAction.RENEW_LEASE: (ttl_s, ttl_s + extra_s),
        LeaseAction.RENEW_TOKEN: (token_ttl_s, token_ttl_s + token_extra_s),
    }
    lease, now_s = take(ttl_s, token_ttl_s, random), 0.0
    while lease.replace_at_s > now_s:
        now_s, action = plan_action(lease, now_s)
        assert now_s < lease.expires_s
        full_s, max_age_s = limits[action]
        lease = record_renewal(lease, action, min(full_s, max_age_s - now_s), now_s, random)

    assert min(max_s for _, max_s in limits.values()) - now_s >= 0.29 * min(ttl_s, token_ttl_s)


def test_pending_lease_is_left_to_its_read() -> None:
    assert plan_action(log_in(), 5000)[0] == math.inf


def test_certificate_needs_no_token_and_ends_by_its_expiration() -> None:
    lease = issue(10_000)

    assert plan_action(lease, 0) == (0, LeaseAction.REVOKE)
    assert (lease.replace_at_s, lease.expires_s) == (6000, 10_000)
    assert plan_action(record_revocation(lease), 0)[0] == math.inf


def test_certificate_that_has_expired_by_the_nodes_clock_is_refused() -> None:
    with pytest.raises(UnusableValue, match="has expired by this node's clock"):
        issue(-1)


def test_older_level_renders_an_empty_nested_field() -> None:
    secret = LeasedSecret("s", "url", "", "db?{{.db.options}}")
    lease = replace(log_in(), request=replace(REQUEST, secrets=(secret,)))
    response = VaultResponse(data={"db": {"options": ""}})

    assert activate(lease, response, 0, EPOCH_S, 0, CompatibilityLevel.V0_3).values == {"s": b"db?"}
    with pytest.raises(UnusableValue, match="missing or empty"):
        activate(lease, response, 0, EPOCH_S, 0, CompatibilityLevel.V0_4)


def test_stored_value_never_ends() -> None:
    response = VaultResponse(data={"key": "value", "expiration": 5}, ttl_s=3600)

    assert activate(log_in(), response, 0, EPOCH_S, 0).replace_at_s == math.inf


def test_retired_lease_is_renewed_during_its_grace_period() -> None:
    lease = retire(take(), 90)

    assert plan_action(lease, 0) == (60, LeaseAction.RENEW_LEASE)
    assert plan_action(lease, 95) == (90, LeaseAction.REVOKE)
    assert plan_action(record_revocation(lease), 95) == (90, LeaseAction.FORGET)


def test_end_of_the_task_cuts_the_grace_period_short() -> None:
    assert plan_action(retire(retire(take(), 50), 10), 10) == (10, LeaseAction.REVOKE)


def test_failures_back_off_and_are_shown_from_the_second() -> None:
    once = record_failure(take(), LeaseAction.RENEW_LEASE, "down", 60, 0)
    twice = record_failure(once, LeaseAction.RENEW_LEASE, "down", 61, 0)

    assert (plan_action(once, 60)[0], describe_problem([once], 60)) == (60.5, "")
    assert plan_action(twice, 61)[0] == 62
    assert describe_problem([twice], 61) == "secret db: cannot renew the lease: down"
    assert twice.replace_at_s == math.inf


@pytest.mark.parametrize(("ttl_s", "replace_at_s"), [(90, 70), (1000, 75)])
def test_refusals_that_last_need_a_successor_soon(ttl_s: int, replace_at_s: int) -> None:
    once = record_refusal(take(ttl_s), LeaseAction.RENEW_LEASE, "not found", 60, 0)
    twice = record_refusal(once, LeaseAction.RENEW_LEASE, "not found", 61, 0)

    assert (once.replace_at_s, twice.replace_at_s) == (replace_at_s, replace_at_s)
    assert describe_problem([twice], 61) == "secret db: cannot renew the lease: not found"


@pytest.mark.parametrize(
    ("action", "ttls_s"),
    [(LeaseAction.RENEW_LEASE, (100, 1000)), (LeaseAction.RENEW_TOKEN, (1000, 100))],
)
def test_refused_renewal_is_repeated_and_its_success_needs_no_successor(
    action: LeaseAction, ttls_s: tuple[int, int]
) -> None:
    refused = record_refusal(take(*ttls_s), action, "denied", 60, 0)
    renewed = record_renewal(refused, action, 100, 90, 0)

    assert plan_action(refused, 60) == (60.5, action)
    assert (renewed.replace_at_s, renewed.is_refused) == (math.inf, False)


def test_refused_renewal_of_the_token_does_not_hold_back_that_of_the_lease() -> None:
    lease = record_refusal(take(100, 100), LeaseAction.RENEW_TOKEN, "denied", 60, 0)

    assert plan_action(lease, 60) == (60, LeaseAction.RENEW_LEASE)


def test_refused_renewal_is_given_up_once_the_lease_has_expired() -> None:
    lease = record_refusal(take(), LeaseAction.RENEW_LEASE, "not found", 100, 0)

    assert (lease.replace_at_s, plan_action(lease, 100)) == (100, (600, LeaseAction.RENEW_TOKEN))


def test_refused_revocation_is_repeated() -> None:
    lease = record_refusal(retire(take(), 0), LeaseAction.REVOKE, "unsupported path", 10, 0)

    assert plan_action(lease, 10) == (10.5, LeaseAction.REVOKE)


def test_revocation_is_given_up_once_the_token_has_expired() -> None:
    lease = retire(take(), 0)

    assert record_failure(lease, LeaseAction.REVOKE, "down", 999, 0).token
    assert not record_failure(lease, LeaseAction.REVOKE, "down", 1000, 0).token


def test_lease_survives_encoding_and_shows_no_credentials() -> None:
    lease = take()

    assert msgspec.msgpack.decode(msgspec.msgpack.encode(lease), type=Lease) == lease
    assert repr(lease) == "Lease(number=1, phase=active)"


def build_jwt(expiry_s: int) -> str:
    return jwt.encode({"alg": "HS256"}, {"exp": expiry_s}, OctKey.generate_key(256))


@pytest.mark.parametrize(
    "data",
    [
        {"ttl": 100},
        {"ttl": "100s"},
        {"token_ttl": 100},
        {"expires_at_seconds": EPOCH_S + 100},
        {"expiration": EPOCH_S + 100},
        {"expiration": "2023-11-14T22:15:00Z"},
        {"token": build_jwt(EPOCH_S + 100), "ttl": 500},
        {"token": build_jwt(EPOCH_S - 5), "ttl": 100},
    ],
)
def test_credentials_without_a_lease_are_replaced_before_they_expire(data: dict) -> None:
    lease = activate(log_in(), VaultResponse(data=data), 0, EPOCH_S, 0)

    assert (lease.replace_at_s, lease.expires_s) == (60, 100)


def test_renewals_of_a_lease_do_not_extend_its_jwt() -> None:
    data = {"token": build_jwt(EPOCH_S + 500), "ttl": 100}
    response = VaultResponse(data=data, lease_id="l", ttl_s=100, is_renewable=True)

    assert activate(log_in(), response, 0, EPOCH_S, 0).replace_at_s == 300


@pytest.mark.parametrize(
    ("countdown_s", "overdue_s", "replace_at_s"), [(10, 0, 11), (0, 0, 1), (0, 80, 20)]
)
def test_static_role_is_read_again_after_its_rotation(
    countdown_s: int, overdue_s: int, replace_at_s: int
) -> None:
    data = {
        "last_vault_rotation": EPOCH_S - 60 - overdue_s,
        "rotation_period": 60,
        "ttl": countdown_s,
    }

    assert activate(log_in(), VaultResponse(data=data), 0, EPOCH_S, 0).replace_at_s == replace_at_s


def test_stored_token_that_has_expired_is_reported_and_read_again() -> None:
    response = VaultResponse(data={"token": build_jwt(EPOCH_S - 5)}, mount_type="kv")
    lease = activate(log_in(), response, 0, EPOCH_S, 0)

    assert describe_problem([lease], 0) == "secret db: the credentials have expired"
    assert lease.replace_at_s == 60


def test_interval_limits_the_age_of_any_value() -> None:
    lease = replace(log_in(), request=replace(REQUEST, refresh_s=30))
    lease = activate(lease, VaultResponse(data={"key": "value"}), 0, EPOCH_S, 0)

    assert (lease.replace_at_s, lease.expires_s) == (30, math.inf)
