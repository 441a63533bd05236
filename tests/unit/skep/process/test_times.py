"""Conversion between API timestamps and nanoseconds."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.process.times import ZERO_TIME, from_api_time, to_api_time


@given(st.integers(min_value=1, max_value=250_000_000_000 * 1_000_000_000))
def test_timestamp_round_trips(time_ns: int) -> None:
    assert from_api_time(to_api_time(time_ns)) == time_ns


@pytest.mark.parametrize(
    ("time_ns", "text"),
    [
        (0, ZERO_TIME),
        (1_500_000_000, "1970-01-01T00:00:01.5Z"),
        (1_764_000_000_000_000_000, "2025-11-24T16:00:00Z"),
    ],
)
def test_timestamps_are_formatted_as_in_go(time_ns: int, text: str) -> None:
    """No trailing zeros, and a zero time of the year 1: clients compare with that."""
    assert text == to_api_time(time_ns)


def test_utc_offset_is_applied() -> None:
    assert from_api_time("1970-01-01T02:00:01+02:00") == 1_000_000_000


@pytest.mark.parametrize("text", ["", "soon", ZERO_TIME, "2025-13-01T00:00:00Z"])
def test_invalid_timestamp_parses_as_zero(text: str) -> None:
    assert from_api_time(text) == 0
