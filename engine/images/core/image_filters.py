"""Filters of `docker image ls` and `docker image prune`.

Source:  Engine API 1.56, GET /images/json and POST /images/prune.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping

from engine.core.timestamps import parse_timestamp, parse_until
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.references import Reference

LIST_FILTERS = frozenset({"dangling", "label", "label!", "before", "since", "reference", "until"})


def parse_created_ns(created: str) -> int:
    """Convert an image's RFC 3339 creation time to Unix nanoseconds; 0 if missing or invalid."""
    try:
        return parse_timestamp(created) if created else 0
    except InvalidArgument:
        return 0


def check_keys(
    filters: Mapping[str, Collection[str]], allowed: Collection[str] = LIST_FILTERS
) -> None:
    """Reject unknown filters. Errors: InvalidArgument."""
    unknown = sorted(set(filters).difference(allowed))
    if unknown:
        raise InvalidArgument(f"invalid filter '{unknown[0]}'")


def parse_dangling_filter(filters: Mapping[str, Collection[str]]) -> bool | None:
    """Return the value of the `dangling` filter, or None if absent. Errors: InvalidArgument."""
    return (filters if isinstance(filters, Filters) else Filters(filters)).flag("dangling")


def parse_until_filter(filters: Mapping[str, Collection[str]], now_ns: int) -> int | None:
    """Return the `until` filter in nanoseconds, or None if absent. Errors: InvalidArgument."""
    values = list(filters.get("until", ()))
    if len(values) > 1:
        raise InvalidArgument("more than one until filter specified")
    return parse_until(values[0], now_ns) if values else None


def matches_reference(reference: Reference, patterns: Collection[str]) -> bool:
    """Return whether a name matches one of the patterns: `busy*`, `*:latest`, `registry/*/x`.

    `*` and `?` do not match a slash, as in a shell.
    """
    names = (reference.familiar, reference.familiar_name, str(reference), reference.name)
    return not patterns or any(
        _compile_glob(pattern).fullmatch(name) for pattern in patterns for name in names
    )


def _compile_glob(pattern: str) -> re.Pattern[str]:
    """Translate a shell pattern to a regular expression. Errors: InvalidArgument."""
    parts = []
    position = 0
    while position < len(pattern):
        char = pattern[position]
        position += 1
        if char == "*":
            parts.append("[^/]*")
            while pattern[position : position + 1] == "*":
                position += 1
        elif char == "?":
            parts.append("[^/]")
        elif char == "[":
            end = pattern.find("]", position + 1)
            if end < 0:
                raise InvalidArgument(f"syntax error in pattern: {pattern}")
            character_class = pattern[position:end].replace("\\", "\\\\").replace("[", "\\[")
            parts.append(f"[{character_class}]")
            position = end + 1
        elif char == "\\" and position < len(pattern):
            parts.append(re.escape(pattern[position]))
            position += 1
        else:
            parts.append(re.escape(char))
    try:
        return re.compile("".join(parts))
    except re.error as error:
        raise InvalidArgument(f"syntax error in pattern: {pattern}") from error
