"""Normalize common cron dialects to the syntax that cronsim parses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

MAX_EXPRESSION_LENGTH: Final = 1000

_MACROS: Final = {
    "@YEARLY": "0 0 1 1 *",
    "@ANNUALLY": "0 0 1 1 *",
    "@MONTHLY": "0 0 1 * *",
    "@WEEKLY": "0 0 * * 0",
    "@DAILY": "0 0 * * *",
    "@MIDNIGHT": "0 0 * * *",
    "@HOURLY": "0 * * * *",
}
_MONTHS: Final = (
    "JANUARY", "FEBRUARY", "MARCH", "APRIL", "MAY", "JUNE",
    "JULY", "AUGUST", "SEPTEMBER", "OCTOBER", "NOVEMBER", "DECEMBER",
)  # fmt: skip
_WEEKDAYS: Final = ("SUNDAY", "MONDAY", "TUESDAY", "WEDNESDAY", "THURSDAY", "FRIDAY", "SATURDAY")
# The range and the value names of each field: second, minute, hour, day, month, weekday.
_FIELDS: Final[Sequence[tuple[range, Sequence[str]]]] = (
    (range(60), ()),
    (range(60), ()),
    (range(24), ()),
    (range(1, 32), ()),
    (range(1, 13), _MONTHS),
    (range(7), _WEEKDAYS),
)
_RANGE: Final = re.compile(r"(\w{1,3})-(\w{1,3})(?:/([1-9][0-9]?))?", re.ASCII)


def normalize_cron(text: str) -> str:
    """Return an expression in upper case, with macros, long names and wrapping ranges replaced.

    An expression that needs none of this only changes its case and whitespace.
    Errors:  ValueError, with the reason.
    """
    if len(text) > MAX_EXPRESSION_LENGTH:
        raise ValueError(f"it has {len(text)} characters, the limit is {MAX_EXPRESSION_LENGTH}")
    text = text.upper()
    if text.startswith("@") and text not in _MACROS:
        raise ValueError(f"the macros are {', '.join(_MACROS).lower()}")
    fields = _MACROS.get(text, text).replace(", ", ",").split()
    if len(fields) == 5:
        # With six fields, `?` indicates Quartz, which numbers the weekdays differently.
        fields[2], fields[4] = ("*" if day == "?" else day for day in (fields[2], fields[4]))
    elif len(fields) != 6:
        return text
    return " ".join(
        ",".join(_normalize_item(item, values, names) for item in field.split(","))
        for field, (values, names) in zip(fields, _FIELDS[-len(fields) :], strict=True)
    )


def _normalize_item(item: str, values: range, names: Sequence[str]) -> str:
    def shorten(word: re.Match[str]) -> str:
        return word[0][:3] if any(name.startswith(word[0]) for name in names) else word[0]

    item = re.sub("[A-Z]{4,}", shorten, item)
    match = _RANGE.fullmatch(item)
    if match is None:
        return item
    numbers = {name[:3]: value for name, value in zip(names, values, strict=False)}
    first, last = (int(end) if end.isdecimal() else numbers.get(end) for end in match.group(1, 2))
    if first is None or last is None or first <= last or first not in values or last not in values:
        return item
    wrapped = [*range(first, values.stop), *range(values.start, last + 1)]
    return ",".join(map(str, wrapped[:: int(match[3] or 1)]))
