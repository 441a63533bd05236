"""Parse the success criteria of canary analysis: `skep.rollout.max-errors`, `max-latency`, etc."""

from __future__ import annotations

import re
from bisect import bisect_left
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final

from msgspec import Struct

from manager.gateway.core.labels import MAX_ENTRIES, PORT
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import label_error, parse_duration, unquote
from skep.api.types.gateway import LATENCY_BOUNDS_MS
from skep.api.types.services import ServiceSpec
from skep.process.times import MILLISECOND_NS, SECOND_NS

COMPARE: Final = "skep.rollout.compare"
MAX_ERRORS: Final = "skep.rollout.max-errors"
MAX_LATENCY: Final = "skep.rollout.max-latency"
MIN_REQUESTS: Final = "skep.rollout.min-requests"
WARM_UP: Final = "skep.rollout.warm-up"

ERRORS: Final = "errors"
LATENCY: Final = "latency"
STATUSES: Final = "statuses"

_OFF: Final = frozenset({"off", "false", "no", "none"})
_ON: Final = frozenset({"on", "true", "yes"})
_MAX_QUOTED_LENGTH: Final = 100
_MAX_PERCENT: Final = 100
_PERCENT_PATTERN = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,4})?)\s*+%|(0)")
_LATENCY_PATTERN = re.compile(r"(?:p([0-9]{1,2}(?:\.[0-9]{1,3})?)\s*+[:=<]\s*+)?(.+)")


class LatencyLimit(Struct, frozen=True):
    """An upper limit for a latency percentile, rounded up to a histogram bucket's bound."""

    percentile: float
    limit_ms: int


class Criteria(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    compared: the metrics on which the canary is compared with the stable tasks.
    warm_up_ns: how long latencies are ignored at the start of each step.
    """

    compared: frozenset[str] = frozenset({ERRORS, LATENCY, STATUSES})
    max_error_percent: float | None = None
    latency_limits: tuple[LatencyLimit, ...] = ()
    min_requests: int = 20
    warm_up_ns: int = 10 * SECOND_NS


def check_criteria_labels(spec: ServiceSpec) -> None:
    """Validate the success criteria labels. Errors: InvalidSpec, naming the label."""
    for label, (_, parse) in _PARSERS.items():
        if label in spec.Labels:
            parse(unquote(spec.Labels[label]).lower())
            if PORT not in spec.Labels:
                raise label_error(
                    label, f"it needs {PORT}, so that the gateway counts the requests"
                )


def read_criteria(labels: Mapping[str, str]) -> Criteria:
    """Return a stored service's criteria; invalid labels fall back to their defaults."""
    fields: dict[str, Any] = {}
    for label, (name, parse) in _PARSERS.items():
        if label in labels:
            with suppress(InvalidSpec):  # older releases did not validate the label
                fields[name] = parse(unquote(labels[label]).lower())
    return Criteria(**fields)


def names_statuses(spec: ServiceSpec) -> bool:
    """Return whether the label has the value that release 0.3.0 would not know."""
    return STATUSES in spec.Labels.get(COMPARE, "").lower()


def _parse_compared(text: str) -> frozenset[str]:
    if text in _OFF:
        return frozenset()
    choices = Criteria().compared
    names = choices if text in _ON else frozenset(map(str.strip, text.split(",")))
    if not names <= choices:
        raise _invalid_value_error(
            COMPARE, text, "errors, latency, statuses, several with commas, or off"
        )
    return names


def _parse_error_percent(text: str) -> float | None:
    if text in _OFF:
        return None
    # A bare 0.01 could mean a ratio or a percentage.
    match = _PERCENT_PATTERN.fullmatch(text)
    if match is None or float(match[1] or 0) > _MAX_PERCENT:
        raise _invalid_value_error(MAX_ERRORS, text, "a percentage such as 1% or 0.5%, or off")
    return float(match[1] or 0)


def _parse_latency_limits(text: str) -> tuple[LatencyLimit, ...]:
    if text in _OFF:
        return ()
    limits = [_parse_latency_limit(entry.strip()) for entry in text.split(",")[: MAX_ENTRIES + 1]]
    if len({limit.percentile for limit in limits}) < len(limits) or len(limits) > MAX_ENTRIES:
        raise _invalid_value_error(
            MAX_LATENCY, text, f"at most {MAX_ENTRIES} different percentiles"
        )
    return tuple(limits)


def _parse_latency_limit(text: str) -> LatencyLimit:
    match = _LATENCY_PATTERN.fullmatch(text)
    limit_ns = None if match is None else parse_duration(match[2])
    percentile = 0.0 if match is None else float(match[1] or 99)
    if not limit_ns or not percentile or limit_ns > LATENCY_BOUNDS_MS[-1] * MILLISECOND_NS:
        raise _invalid_value_error(
            MAX_LATENCY, text, "a percentile and up to 30s, such as p99:500ms, or off"
        )
    bucket = bisect_left(LATENCY_BOUNDS_MS, limit_ns / MILLISECOND_NS)
    return LatencyLimit(percentile, LATENCY_BOUNDS_MS[bucket])


def _parse_min_requests(text: str) -> int:
    if text in _OFF:
        return 0
    if not re.fullmatch("[0-9]{1,9}", text):
        raise _invalid_value_error(MIN_REQUESTS, text, "a number such as 100, or 0 for no minimum")
    return int(text)


def _parse_warm_up_ns(text: str) -> int:
    warm_up_ns = 0 if text in _OFF else parse_duration(text)
    if warm_up_ns is None:
        raise _invalid_value_error(WARM_UP, text, "a duration such as 30s or 2m")
    return warm_up_ns


def _invalid_value_error(label: str, text: str, expected: str) -> InvalidSpec:
    return label_error(label, f"expected {expected}, not {text[:_MAX_QUOTED_LENGTH]!r}")


# Maps each label to its field in `Criteria` and to its parser.
_PARSERS: Final[Mapping[str, tuple[str, Callable[[str], object]]]] = {
    COMPARE: ("compared", _parse_compared),
    MAX_ERRORS: ("max_error_percent", _parse_error_percent),
    MAX_LATENCY: ("latency_limits", _parse_latency_limits),
    MIN_REQUESTS: ("min_requests", _parse_min_requests),
    WARM_UP: ("warm_up_ns", _parse_warm_up_ns),
}
