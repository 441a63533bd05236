"""Parse durations in Go's format, such as `1h30m` or `500ms`."""

from __future__ import annotations

import re

_PART = re.compile(r"([0-9]{1,19}(?:\.[0-9]*)?|\.[0-9]+)(h|ms|us|µs|ns|m|s)")
_DURATION = re.compile(f"(?:{_PART.pattern})+")
_UNIT_NS = {
    "h": 3_600_000_000_000, "m": 60_000_000_000, "s": 1_000_000_000, "ms": 1_000_000, "us": 1_000,
    "µs": 1_000, "ns": 1,
}  # fmt: skip


def parse_duration_ns(text: str) -> int | None:
    """Parse a duration into nanoseconds; return None if it is invalid."""
    if not _DURATION.fullmatch(text):
        return None
    return sum(round(float(number) * _UNIT_NS[unit]) for number, unit in _PART.findall(text))
