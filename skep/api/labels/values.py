"""Lenient parsers for label values: quoted strings and durations."""

from __future__ import annotations

import re
from fractions import Fraction
from typing import Final

from skep.api.cluster_errors import InvalidSpec
from skep.process.times import DAY_NS, parse_duration_ns

_MAX_DURATION_NS: Final = 100 * 365 * DAY_NS
_DURATION_PART = re.compile(r"([0-9]{1,20}(?:\.[0-9]{1,20})?)\s*+([a-z]++)\s*+")
_UNITS: Final = {
    **dict.fromkeys(("sec", "secs", "second", "seconds"), "s"),
    **dict.fromkeys(("min", "mins", "minute", "minutes"), "m"),
    **dict.fromkeys(("hr", "hrs", "hour", "hours"), "h"),
}
_DAYS: Final = {
    **dict.fromkeys(("d", "day", "days"), 1),
    **dict.fromkeys(("w", "week", "weeks"), 7),
    **dict.fromkeys(("y", "year", "years"), 365),
}


def label_error(label: str, reason: str) -> InvalidSpec:
    """Return the error for an invalid label."""
    return InvalidSpec(f"label {label}: {reason}")


def unquote(text: str) -> str:
    """Strip whitespace, and the quotes that YAML's list form leaves in `- name="value"`."""
    text = text.strip()
    is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "\"'"
    return text[1:-1].strip() if is_quoted else text


def parse_duration(text: str) -> int | None:
    """Return a duration in nanoseconds, or None if the text is invalid.

    Accepts Go's syntax, and also whitespace, long unit names, days, weeks and years (365 days).
    """
    lowered, position, total_ns = text.lower(), 0, 0
    if lowered == "0":
        return 0
    while position < len(lowered) or not position:
        part = _DURATION_PART.match(lowered, position)
        part_ns = None if part is None else _convert_to_ns(part[1], part[2])
        if part is None or part_ns is None:
            return None
        position, total_ns = part.end(), total_ns + part_ns
    # Clamp the duration: a longer one would behave the same, but could overflow when stored.
    return min(total_ns, _MAX_DURATION_NS)


def _convert_to_ns(number: str, unit: str) -> int | None:
    """Convert a number with a unit to nanoseconds; return None for an unknown unit.

    Only the unit is passed to `parse_duration_ns`, which would reject a value that overflows.
    """
    unit_ns = parse_duration_ns(
        f"{24 * _DAYS[unit]}h" if unit in _DAYS else f"1{_UNITS.get(unit, unit)}"
    )
    return None if unit_ns is None else int(Fraction(number) * unit_ns)
