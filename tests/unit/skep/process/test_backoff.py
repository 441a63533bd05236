"""Back-off delays double up to a limit, less some jitter."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from skep.process.backoff import Backoff


@given(st.integers(0, 1000), st.floats(0, 1, exclude_max=True))
def test_delays_stay_within_their_bounds(failures: int, random: float) -> None:
    wait_s = Backoff(0.1, 30.0, jitter=0.5).delay_s(failures, random)

    assert 0.05 <= wait_s <= 30.0


def test_delays_double_up_to_the_limit() -> None:
    backoff = Backoff(0.1, 1.0)

    assert [backoff.delay_s(failures, 0.0) for failures in range(1, 7)] == [
        0.1,
        0.2,
        0.4,
        0.8,
        1.0,
        1.0,
    ]
