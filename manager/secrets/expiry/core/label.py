"""Parse the label `skep.expires`: a date, a duration from a version's creation, or `never`."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import parse_duration, unquote
from skep.process.times import SECOND_NS

EXPIRES: Final = "skep.expires"

_MAX_LENGTH: Final = 64
_YEARS: Final = range(1971, 9999)


class ExpiresLabel(Struct, frozen=True, kw_only=True):
    """The label's value. For `never`, both fields are 0."""

    date_ns: int = 0
    duration_ns: int = 0

    def compute_end_ns(self, created_ns: int) -> int:
        """Return when a version expires; 0 for never."""
        return created_ns + self.duration_ns if self.duration_ns else self.date_ns


def parse_expires(labels: Mapping[str, str]) -> ExpiresLabel | None:
    """Return the label's value, or None without the label. Errors: InvalidSpec."""
    if EXPIRES not in labels:
        return None
    text = unquote(labels[EXPIRES])
    if text.lower() in ("never", "off"):
        return ExpiresLabel()
    if len(text) <= _MAX_LENGTH:
        if duration_ns := parse_duration(text):
            return ExpiresLabel(duration_ns=duration_ns)
        if date_ns := _parse_date(text):
            return ExpiresLabel(date_ns=date_ns)
    raise InvalidSpec(
        f"label {EXPIRES}: expected a date (2030-01-31, 2030-01-31T12:00:00Z), a duration (90d) "
        f"or never, not {text[:_MAX_LENGTH]!r}"
    )


def check_expires(labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Reject an invalid label, unless an older release has stored it. Errors: InvalidSpec."""
    if labels.get(EXPIRES) != stored.get(EXPIRES):
        parse_expires(labels)


def get_expires(labels: Mapping[str, str]) -> ExpiresLabel | None:
    """Return the label's value; None if it is absent, or invalid as an older release stored it."""
    try:
        return parse_expires(labels)
    except InvalidSpec:
        return None


def has_date(labels: Mapping[str, str]) -> bool:
    """Return whether the label is a date, and therefore describes only one version."""
    return bool((get_expires(labels) or ExpiresLabel()).date_ns)


def inherit_labels(current: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return the current version's labels for its successor, whose labels so far are `own`.

    A duration applies to every version, but a date stays with the version that it was given for.
    """
    labels = dict(current)
    if has_date(current):
        del labels[EXPIRES]
    return {**labels, EXPIRES: own[EXPIRES]} if has_date(own) else labels


def _parse_date(text: str) -> int:
    """Return an ISO 8601 time in nanoseconds, or 0. It is in UTC unless it has an offset."""
    try:
        date = datetime.fromisoformat(text.upper())
    except ValueError:
        return 0
    seconds = int(date.replace(tzinfo=date.tzinfo or UTC).timestamp())
    return seconds * SECOND_NS if date.year in _YEARS else 0
