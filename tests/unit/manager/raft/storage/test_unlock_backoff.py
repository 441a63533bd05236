"""The rate limit on unlock attempts."""

from __future__ import annotations

import pytest

from manager.raft.storage.unlock_backoff import NO_FAILURES, TooManyTries, UnlockBackoff


def after_failures(times: int, now_s: float = 0.0) -> UnlockBackoff:
    """Return the state after this many wrong keys."""
    rate = NO_FAILURES
    for _ in range(times):
        rate = rate.after_failure(now_s)
    return rate


def test_a_few_wrong_keys_cost_no_wait() -> None:
    after_failures(2).check(0.0)


@pytest.mark.parametrize(("times", "wait_s"), [(3, 1), (4, 2), (6, 8), (9, 60), (5000, 60)])
def test_wait_doubles_up_to_a_minute(times: int, wait_s: float) -> None:
    rate = after_failures(times)

    with pytest.raises(TooManyTries):
        rate.check(wait_s - 0.1)
    rate.check(wait_s)


def test_error_states_the_remaining_wait() -> None:
    with pytest.raises(TooManyTries, match="try again in 8 s"):
        after_failures(6).check(0.0)
