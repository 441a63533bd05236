"""Units of time in nanoseconds, and a parser of Go's durations, such as `1h30m` or `500ms`."""

from __future__ import annotations

import re

MICROSECOND_NS = 1000
MILLISECOND_NS = 1000 * MICROSECOND_NS
SECOND_NS = 1000 * MILLISECOND_NS
MINUTE_NS = 60 * SECOND_NS
HOUR_NS = 60 * MINUTE_NS
DAY_NS = 24 * HOUR_NS

_PART = re.compile(r"([0-9]{1,19}(?:\.[0-9]*)?|\.[0-9]+)(h|ms|us|µs|ns|m|s)")
_DURATION = re.compile(f"(?:{_PART.pattern})+")
_UNIT_NS = {
    "h": HOUR_NS, "m": MINUTE_NS, "s": SECOND_NS, "ms": MILLISECOND_NS, "us": MICROSECOND_NS,
    "µs": MICROSECOND_NS, "ns": 1,
}  # fmt: skip


def parse_duration_ns(text: str) -> int | None:
    """Parse a duration into nanoseconds; return None if it is invalid."""
    if not _DURATION.fullmatch(text):
        return None
    return sum(round(float(number) * _UNIT_NS[unit]) for number, unit in _PART.findall(text))
