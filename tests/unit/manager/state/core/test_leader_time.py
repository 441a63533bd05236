"""Leader time: clock skew between leaders, or a clock that is set back, must not delay timers."""

from __future__ import annotations

from manager.state.core.leader_time import LeaderTime

S = 10**9
NOON = 1_700_000_000 * S


def test_time_continues_from_last_timestamp_when_local_clock_is_behind() -> None:
    time = LeaderTime()
    time.observe(NOON + 300 * S)

    assert time.now_ns(NOON) == NOON + 300 * S
    assert NOON + 309 * S < time.now_ns(NOON + 10 * S) < NOON + 310 * S


def test_time_does_not_go_backwards_with_the_clock() -> None:
    time = LeaderTime()
    time.now_ns(NOON)

    assert time.now_ns(NOON - 300 * S) == NOON
    assert time.now_ns(NOON - 290 * S) > NOON + 9 * S


def test_time_converges_to_the_local_clock() -> None:
    time = LeaderTime()
    time.observe(NOON + 60 * S)
    times = [time.now_ns(NOON + second * S) for second in range(1200)]

    assert times == sorted(times)
    assert times[-1] == NOON + 1199 * S


def test_timestamp_far_in_the_future_is_ignored() -> None:
    time = LeaderTime()
    time.observe(NOON + 10**8 * S)

    assert time.now_ns(NOON) == NOON
    assert time.now_ns(NOON + S) == NOON + S
