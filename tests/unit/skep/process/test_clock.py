"""Polls share their wake-ups."""

from __future__ import annotations

import pytest

from skep.process.clock import compute_poll_delay_s
from tests.fakes.clock import FakeClock


@pytest.mark.parametrize(
    ("now_s", "interval_s", "due_s"),
    [(10.3, 1, 11), (10.9, 1, 11), (10.9, 0.5, 11), (10.3, 2, 12), (10, 1, 11)],
)
def test_poll_is_due_at_the_next_multiple_of_its_interval(now_s, interval_s, due_s) -> None:
    clock = FakeClock(round(now_s * 1e9))

    assert now_s + compute_poll_delay_s(clock, interval_s) == pytest.approx(due_s)


def test_timer_that_fires_early_does_not_cause_a_second_poll() -> None:
    clock = FakeClock(10_999_500_000)

    assert compute_poll_delay_s(clock, 1) == pytest.approx(1.0005)
