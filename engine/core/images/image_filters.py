"""Filters of images for list and prune.

Source:  Engine API 1.56, GET /images/json and POST /images/prune.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass

from api.errors import InvalidArgument
from api.filters import Filters, passes_label_filters
from api.references import Reference
from engine.core.timestamps import parse_timestamp, parse_until

LIST_FILTERS = frozenset({"dangling", "label", "label!", "before", "since", "reference", "until"})


@dataclass(frozen=True, slots=True)
class ImageFacts:
    """The attributes of an image that filters compare; `created` is RFC 3339 or ""."""

    created: str
    labels: Mapping[str, str]

    @property
    def created_ns(self) -> int:
        """Nanoseconds since the epoch; 0 when unknown."""
        try:
            return parse_timestamp(self.created) if self.created else 0
        except InvalidArgument:
            return 0


def check_keys(
    wanted: Mapping[str, Collection[str]], known: Collection[str] = LIST_FILTERS
) -> None:
    """Refuse a filter that there is not. Errors: InvalidArgument."""
    unknown = sorted(set(wanted).difference(known))
    if unknown:
        raise InvalidArgument(f"invalid filter '{unknown[0]}'")


def wants_dangling(wanted: Mapping[str, Collection[str]]) -> bool | None:
    """Return the value of the filter `dangling`, None without it. Errors: InvalidArgument."""
    return (wanted if isinstance(wanted, Filters) else Filters(wanted)).flag("dangling")


def matches_labels(facts: ImageFacts, wanted: Mapping[str, Collection[str]]) -> bool:
    """Return whether an image passes the filters `label` and `label!`."""
    return passes_label_filters(facts.labels, wanted)


def read_until(wanted: Mapping[str, Collection[str]], now_ns: int) -> int | None:
    """Return the moment before which images must be made, None for any. Errors: InvalidArgument."""
    moments = list(wanted.get("until", ()))
    if len(moments) > 1:
        raise InvalidArgument("more than one until filter specified")
    return parse_until(moments[0], now_ns) if moments else None


def matches_reference(reference: Reference, patterns: Collection[str]) -> bool:
    """Return whether a name fits one of the patterns: `busy*`, `*:latest`, `registry/*/x`.

    `*` and `?` stop at a slash, as in a shell.
    """
    names = (reference.familiar, reference.familiar_name, str(reference), reference.name)
    return not patterns or any(
        _glob(pattern).fullmatch(name) for pattern in patterns for name in names
    )


def _glob(pattern: str) -> re.Pattern[str]:
    """Translate a shell pattern. Errors: InvalidArgument."""
    out = []
    at = 0
    while at < len(pattern):
        letter = pattern[at]
        at += 1
        if letter == "*":
            out.append("[^/]*")
            while pattern[at : at + 1] == "*":
                at += 1
        elif letter == "?":
            out.append("[^/]")
        elif letter == "[":
            end = pattern.find("]", at + 1)
            if end < 0:
                raise InvalidArgument(f"syntax error in pattern: {pattern}")
            inside = pattern[at:end].replace("\\", "\\\\").replace("[", "\\[")
            out.append(f"[{inside}]")
            at = end + 1
        elif letter == "\\" and at < len(pattern):
            out.append(re.escape(pattern[at]))
            at += 1
        else:
            out.append(re.escape(letter))
    try:
        return re.compile("".join(out))
    except re.error as error:
        raise InvalidArgument(f"syntax error in pattern: {pattern}") from error
