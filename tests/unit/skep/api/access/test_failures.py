"""The limit on failed logins."""

from __future__ import annotations

from contextlib import suppress

import pytest

from skep.api.access.failures import (
    BURST,
    INTERVAL_S,
    MAX_ADDRESSES,
    MAX_WAIT_S,
    SLOT_S,
    FailureLimiter,
)
from skep.api.errors import TooManyFailures


def fail(limiter: FailureLimiter, address: str, now_s: float = 0) -> int:
    """Count a failure; return the seconds of Retry-After, or 0 within the limit."""
    try:
        limiter.count_failure(address, "wrong token", now_s)
    except TooManyFailures as error:
        return error.retry_after_s
    return 0


def exhaust(address: str) -> FailureLimiter:
    limiter = FailureLimiter()
    assert [fail(limiter, address) for _ in range(BURST)] == [0] * BURST
    return limiter


def test_one_attempt_returns_in_each_interval_however_many_were_refused() -> None:
    limiter = exhaust("10.0.0.1")

    waits = [fail(limiter, "10.0.0.1", now_s) for now_s in (0, 1, 5.5, INTERVAL_S, INTERVAL_S)]

    assert waits == [6, 5, 1, 0, 6]


def test_idle_address_regains_no_more_than_its_burst() -> None:
    limiter = exhaust("10.0.0.1")

    assert [fail(limiter, "10.0.0.1", 9999) for _ in range(BURST + 1)] == [0] * BURST + [6]


@pytest.mark.parametrize(
    ("first", "second", "is_shared"),
    [
        ("10.0.0.1", "10.0.0.2", False),
        ("10.0.0.1", "::ffff:10.0.0.1", True),
        ("::ffff:10.0.0.1", "::ffff:10.0.0.2", False),
        ("2001:db8::1", "2001:db8::ffff:2", True),
        ("2001:db8::1", "2001:db8:0:1::1", False),
    ],
)
def test_limit_is_shared_only_within_an_ipv6_network(
    first: str, second: str, is_shared: bool
) -> None:
    assert bool(fail(exhaust(first), second)) == is_shared


def test_only_an_address_with_recent_failures_waits_for_its_turns() -> None:
    limiter = exhaust("10.0.0.1")

    def reserve(address: str, now_s: float) -> list[float]:
        return [limiter.reserve_attempt(address, now_s) for _ in range(3)]

    assert reserve("10.0.0.1", 0) == [0, SLOT_S, 2 * SLOT_S]
    assert reserve("10.0.0.2", 0) == reserve("10.0.0.1", BURST * INTERVAL_S) == [0, 0, 0]


def test_valid_attempt_does_not_delay_the_next() -> None:
    limiter = exhaust("10.0.0.1")

    limiter.reserve_attempt("10.0.0.1", 0)
    limiter.release_attempt("10.0.0.1")

    assert limiter.reserve_attempt("10.0.0.1", 0) == 0


def test_flood_is_judged_at_one_attempt_a_turn_and_leaves_no_lockout() -> None:
    limiter, waits_s = exhaust("10.0.0.1"), []

    for now_ms in range(100_000):
        with suppress(TooManyFailures):
            waits_s.append(limiter.reserve_attempt("10.0.0.1", now_ms / 1000))
            fail(limiter, "10.0.0.1", now_ms / 1000)

    assert len(waits_s) == pytest.approx((100 + MAX_WAIT_S) / SLOT_S, abs=1)
    assert max(waits_s) <= MAX_WAIT_S
    assert limiter.reserve_attempt("10.0.0.1", 101 + MAX_WAIT_S) == 0


def test_memory_is_bounded_and_keeps_the_active_addresses() -> None:
    limiter = exhaust("active")

    for number in range(2 * MAX_ADDRESSES):
        fail(limiter, "active" if number % 1000 == 0 else f"10.0.{number >> 8}.{number & 255}")

    assert (len(limiter), fail(limiter, "active")) == (MAX_ADDRESSES, 6)
