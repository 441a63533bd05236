"""Convert between nanoseconds, the API's timestamps (RFC 3339, UTC) and Go's durations."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from functools import lru_cache

ZERO_TIME = "0001-01-01T00:00:00Z"
"""Go's zero time: clients read it as "never"."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_RFC3339 = re.compile(r"(.{19})(?:\.([0-9]{1,9})[0-9]*)?(Z|[+-][0-9]{2}:[0-9]{2})")

MICROSECOND_NS = 1000
MILLISECOND_NS = 1000 * MICROSECOND_NS
SECOND_NS = 1000 * MILLISECOND_NS
MINUTE_NS = 60 * SECOND_NS
HOUR_NS = 60 * MINUTE_NS
DAY_NS = 24 * HOUR_NS
MAX_SKEW_NS = 5 * MINUTE_NS
"""Of two clocks that differ by more, one is too wrong to sign or expire anything."""

_DURATION_PART = re.compile(r"([0-9]{1,19}(?:\.[0-9]*)?|\.[0-9]+)(h|ms|us|µs|ns|m|s)")
_DURATION = re.compile(f"(?:{_DURATION_PART.pattern})+")
_UNIT_NS = {
    "h": HOUR_NS, "m": MINUTE_NS, "s": SECOND_NS, "ms": MILLISECOND_NS, "us": MICROSECOND_NS,
    "µs": MICROSECOND_NS, "ns": 1,
}  # fmt: skip


def to_api_time(time_ns: int) -> str:
    """Format nanoseconds as RFC 3339 without trailing zeros, as Go does; 0 gives `ZERO_TIME`."""
    if time_ns == 0:
        return ZERO_TIME
    seconds, fraction = divmod(time_ns, SECOND_NS)
    if not fraction:
        return f"{_format_seconds(seconds)}Z"
    return f"{_format_seconds(seconds)}.{fraction:09}".rstrip("0") + "Z"


def format_whole_seconds(time_ns: int) -> str:
    """Format nanoseconds as RFC 3339, without the fraction of a second."""
    return to_api_time(time_ns // SECOND_NS * SECOND_NS)


def from_api_time(text: str) -> int:
    """Return nanoseconds since the epoch; 0 for the zero time and for invalid text.

    Agents and older snapshots supply these timestamps; an invalid one counts as "never".
    """
    match = _RFC3339.fullmatch(text)
    if match is None or text == ZERO_TIME:
        return 0
    date_time, fraction, zone = match.groups()
    seconds = _parse_seconds(date_time + ("+00:00" if zone == "Z" else zone))
    return seconds * SECOND_NS + int((fraction or "").ljust(9, "0"))


@lru_cache(maxsize=1024)
def _format_seconds(seconds: int) -> str:
    return f"{_EPOCH + timedelta(seconds=seconds):%Y-%m-%dT%H:%M:%S}"


@lru_cache(maxsize=1024)
def _parse_seconds(text: str) -> int:
    try:
        return (datetime.fromisoformat(text) - _EPOCH) // timedelta(seconds=1)
    except (ValueError, OverflowError):
        return 0


def parse_duration_ns(text: str) -> int | None:
    """Parse a duration into nanoseconds; return None if it is invalid."""
    if not _DURATION.fullmatch(text):
        return None
    return sum(
        round(float(number) * _UNIT_NS[unit]) for number, unit in _DURATION_PART.findall(text)
    )
