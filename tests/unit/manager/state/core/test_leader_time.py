"""Leader time: neither skew between leaders nor a jump of the clock may disturb timers."""

from __future__ import annotations

import pytest

from manager.state.core.leader_time import LeaderTime

S = 10**9
NOON = 1_700_000_000 * S


def test_time_continues_from_last_timestamp_when_local_clock_is_behind() -> None:
    time = LeaderTime(NOON, 0)
    time.observe(NOON + 300 * S)

    assert time.advance(NOON + 10 * S, 10 * S) == NOON + 310 * S


@pytest.mark.parametrize("jump_s", [-(10**7), -300, 900, 10**7])
def test_time_ignores_a_jump_of_the_clock_and_its_correction(jump_s) -> None:
    time = LeaderTime(NOON, 0)

    assert time.advance(NOON + jump_s * S, 10 * S) == NOON + 10 * S
    assert time.advance(NOON + 20 * S, 20 * S) == NOON + 20 * S


def test_time_converges_to_a_local_clock_that_is_close() -> None:
    time = LeaderTime(NOON, 0)
    time.observe(NOON + 9 * S)
    times = [time.advance(NOON + second * S, second * S) for second in range(200)]

    assert times == sorted(times)
    assert times[-1] == NOON + 199 * S


def test_timestamp_in_the_future_is_forgotten_once_a_leader_has_stepped_back() -> None:
    time = LeaderTime(NOON, 0)
    time.observe(NOON + 10**8 * S)
    time.observe(NOON - 60 * S)

    assert time.advance(NOON + S, S) == NOON + S
