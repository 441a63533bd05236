"""Parse timestamps in requests."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.core.timestamps import format_utc, parse_timestamp, parse_until
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize(
    ("text", "expected_ns"),
    [
        ("0", 0),
        ("1.5", 1_500_000_000),
        ("1700000000.000000001", 1_700_000_000_000_000_001),
        ("-2", -2_000_000_000),
        ("1970-01-01", 0),
        ("1970-01-01T00:00:01", 1_000_000_000),
        ("1970-01-01T02:00:00.5+02:00", 500_000_000),
        ("1969-12-31T23:59:59Z", -1_000_000_000),
    ],
)
def test_unix_and_rfc3339_timestamps_are_parsed(text: str, expected_ns: int) -> None:
    """The CLI sends unix seconds with a fraction; curl users write RFC 3339."""
    assert parse_timestamp(text) == expected_ns


@pytest.mark.parametrize(
    "text", ["", "yesterday", "2024-13-01", "1e309", "NaN", "2024-01-01T25:00"]
)
def test_invalid_timestamp_is_refused(text: str) -> None:
    with pytest.raises(InvalidArgument):
        parse_timestamp(text)


@given(st.text(alphabet="0123456789-:.TZ+", max_size=40))
def test_any_text_gives_a_timestamp_or_an_error(text: str) -> None:
    """Extreme numbers neither crash the parser nor overflow when formatted."""
    try:
        time_ns = parse_timestamp(text)
    except InvalidArgument:
        return

    assert len(format_utc(time_ns)) == 29


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("10s", 90), ("1m30s", 10), ("-1m", 160), (".5m", 70), ("1000000µs", 99), ("42", 42),
        ("+42", 42), ("1970-01-01T01", 3600), ("1970-01-02Z", 86400), ("1970-01-01T03+02:00", 3600),
    ],
)  # fmt: skip
def test_until_is_a_time_or_a_duration_before_now(text: str, seconds: int) -> None:
    assert parse_until(text, 100 * 10**9) == seconds * 10**9
