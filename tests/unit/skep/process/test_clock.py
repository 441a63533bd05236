"""Polls share their wake-ups."""

from __future__ import annotations

import pytest

from skep.process.clock import compute_poll_delay_s
from tests.fakes.clock import FakeClock


@pytest.mark.parametrize(
    ("now_s", "interval_s", "due_s"),
    [(10.3, 1, 11), (10.7, 0.5, 11), (10.3, 2, 12), (10, 1, 11)],
)
def test_poll_is_due_at_the_next_multiple_of_its_interval(now_s, interval_s, due_s) -> None:
    clock = FakeClock(round(now_s * 1e9))

    assert now_s + compute_poll_delay_s(clock, interval_s) == pytest.approx(due_s)


def test_poll_after_slow_work_waits_half_an_interval_and_the_next_is_aligned_again() -> None:
    assert compute_poll_delay_s(FakeClock(10_900_000_000), 1) == pytest.approx(0.5)
    assert compute_poll_delay_s(FakeClock(11_400_000_000), 1) == pytest.approx(0.6)


def test_timer_that_fires_early_does_not_cause_a_second_poll() -> None:
    clock = FakeClock(10_999_500_000)

    assert compute_poll_delay_s(clock, 1) == pytest.approx(1.0005)
