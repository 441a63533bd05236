"""The labels that route HTTP requests to a canary, and limit its error rate and latency."""

from __future__ import annotations

import re
from bisect import bisect_left
from functools import partial
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.row import Access, Label, Labels, Prerequisite, requires_opt_in
from skep.api.labels.table.http import HTTP_STICKY, HTTP_TARGET_PORT
from skep.api.labels.table.rollouts import FULL_SHARE, NEEDS_STRATEGY, ROLLOUTS, STORED_OFF_WORDS
from skep.api.labels.value_types import (
    MAX_COUNT,
    ValueType,
    duration,
    integer,
    match,
    or_off,
    parse_duration,
    respell_switch,
    sequence,
)
from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestField

ERRORS, LATENCY, STATUSES = "errors", "latency", "statuses"
STICKY_COOKIE: Final = RequestField(name="skep-rollout", is_cookie=True)
_METRICS: Final = frozenset({ERRORS, LATENCY, STATUSES})
_MAX_PERCENTILES: Final = 100
_FIELD_NAME: Final = r"[A-Za-z0-9_.-]{1,100}"


class LatencyLimit(Struct, frozen=True):
    """An upper limit for a latency percentile, rounded up to a histogram bucket's bound."""

    percentile: float
    limit_ms: int


def _parse_request_field(value: str, *, is_cookie: bool = False) -> RequestField:
    field = match(rf"({_FIELD_NAME})(?: *+[:=] *+([ -~]{{1,200}}))?", value)
    if is_cookie and re.search(r'[ ;,"\\]', field[2] or ""):
        raise ValueError(f"{field[2]!r} cannot be the value of a cookie")
    return RequestField(name=field[1], value=field[2] or "", is_cookie=is_cookie)


def _parse_sticky(value: str) -> RequestField | None:
    if word := re.fullmatch("(true|on|yes|1|cookie)|false|off|no|0", value.lower()):
        return STICKY_COOKIE if word[1] else None
    field = match(rf"(cookie|header) *+[:=] *+({_FIELD_NAME})", value, re.IGNORECASE)
    return RequestField(name=field[2], is_cookie=field[1].lower() == "cookie")


def _parse_metrics(value: str) -> frozenset[str]:
    if value.lower() in ("on", "true", "yes"):
        return _METRICS
    names = frozenset(map(str.strip, value.lower().split(",")))
    if not names <= _METRICS:
        raise ValueError
    return names


def _parse_percent(value: str) -> float:
    # Require the percent sign, since a bare 0.01 could mean a ratio or a percentage.
    percent = float(match(r"([0-9]{1,3}(?:\.[0-9]{1,4})?)\s*+%|0", value)[1] or 0)
    if percent > FULL_SHARE:
        raise ValueError
    return percent


def _parse_latency_limits(value: str) -> tuple[LatencyLimit, ...]:
    entries = value.lower().split(",")[: _MAX_PERCENTILES + 1]
    limits = tuple(_parse_latency_limit(entry.strip()) for entry in entries)
    if not len(limits) == len({limit.percentile for limit in limits}) <= _MAX_PERCENTILES:
        raise ValueError(f"write at most {_MAX_PERCENTILES} different percentiles")
    return limits


def _parse_latency_limit(value: str) -> LatencyLimit:
    limit = match(r"(?:p([0-9]{1,2}(?:\.[0-9]{1,3})?)\s*+[:=<]\s*+)?(.+)", value)
    percentile, limit_ms = float(limit[1] or 99), (parse_duration(limit[2]) or 0) / 10**6
    if not percentile or not 0 < limit_ms <= LATENCY_BOUNDS_MS[-1]:
        raise ValueError
    return LatencyLimit(percentile, LATENCY_BOUNDS_MS[bisect_left(LATENCY_BOUNDS_MS, limit_ms)])


_FIELD_HINT: Final = "NAME or NAME=VALUE, with a value of up to 200 ASCII characters on one line"
_METRIC_LIST: Final = ValueType(
    "list",
    "errors, latency, statuses, or several with commas",
    _parse_metrics,
    _METRICS,
    (ERRORS, LATENCY, STATUSES),
)

# Releases 0.3.0 and 0.4.0 accept these HTTP labels without a strategy, so its absence only warns.
_NEEDS_HTTP_ROLLOUT: Final = (
    requires_opt_in(HTTP_TARGET_PORT, "so that the gateway sees the requests"),
    replace(NEEDS_STRATEGY, is_required=False),
)
ROLLOUT_HEADER: Final = Label[RequestField | None](
    name="skep.rollout.header",
    type=ValueType("text", _FIELD_HINT, _parse_request_field, None),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    needs=_NEEDS_HTTP_ROLLOUT,
    help="Requests with this header go to the new tasks. `NAME` alone matches any value.",
)
ROLLOUT_COOKIE: Final = Label[RequestField | None](
    name="skep.rollout.cookie",
    type=ValueType("text", _FIELD_HINT, partial(_parse_request_field, is_cookie=True), None),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    needs=_NEEDS_HTTP_ROLLOUT,
    help="Requests with this cookie go to the new tasks. `NAME` alone matches any value.",
)
ROLLOUT_STICKY: Final = Label(
    name="skep.rollout.sticky",
    type=ValueType(
        "text",
        "true, false, cookie:NAME or header:NAME",
        _parse_sticky,
        None,
        ("true", "false"),
        respell=respell_switch("true", "false"),
    ),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default_note="only a page's assets stay on its version",
    needs=_NEEDS_HTTP_ROLLOUT,
    is_public=True,
    help=(
        "Keeps each user on one version, using Skep's cookie or your own cookie or header. "
        "`false` shares every request, and sets no cookie."
    ),
)
ROLLOUT_COMPARE: Final = Label(
    name="skep.rollout.compare",
    type=replace(
        or_off(_METRIC_LIST, frozenset[str](), STORED_OFF_WORDS),
        respell=respell_switch("on", "off"),
    ),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default="errors,latency,statuses",
    needs=_NEEDS_HTTP_ROLLOUT,
    is_public=True,
    help="The metrics on which the new tasks are compared with the old ones.",
)
ROLLOUT_MAX_ERRORS: Final = Label(
    name="skep.rollout.max-errors",
    type=or_off(
        ValueType("percentage", "a percentage such as 1% or 0.5%", _parse_percent, 0.0),
        None,
        STORED_OFF_WORDS,
    ),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    needs=_NEEDS_HTTP_ROLLOUT,
    help="The percentage of requests to the new tasks that may fail.",
)
ROLLOUT_MAX_LATENCY: Final = Label[tuple[LatencyLimit, ...]](
    name="skep.rollout.max-latency",
    type=or_off(
        sequence("a percentile and up to 30s, such as p99:500ms", _parse_latency_limits),
        (),
        STORED_OFF_WORDS,
    ),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    needs=_NEEDS_HTTP_ROLLOUT,
    is_public=True,
    help="Limits on percentiles of the new tasks' latency, such as `p50:100ms,p99:1s`.",
)
ROLLOUT_MIN_REQUESTS: Final = Label(
    name="skep.rollout.min-requests",
    type=or_off(integer(0, MAX_COUNT, "a number such as 100"), 0, STORED_OFF_WORDS),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default="20",
    needs=_NEEDS_HTTP_ROLLOUT,
    help="How many requests the new tasks must receive before a timed step or the bake time ends.",
)
ROLLOUT_WARM_UP: Final = Label(
    name="skep.rollout.warm-up",
    type=or_off(duration(), 0, STORED_OFF_WORDS),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default="10s",
    needs=(
        *_NEEDS_HTTP_ROLLOUT,
        Prerequisite(
            f"{ROLLOUT_MAX_LATENCY}, or {LATENCY} in {ROLLOUT_COMPARE}",
            lambda labels: (
                ROLLOUT_MAX_LATENCY.read(labels) or LATENCY in ROLLOUT_COMPARE.read(labels)
            ),
            is_required=False,
        ),
    ),
    help="How long latency is ignored after a step's first request.",
)


def is_sticky(labels: Labels) -> bool:
    """Return whether a service's rollouts keep each user on one version."""
    try:
        return HTTP_STICKY.read(labels) or bool(
            ROLLOUT_STICKY.parse_text(labels.get(ROLLOUT_STICKY.name, "off"))
        )
    except InvalidSpec:  # assume sticky sessions, for which the analysis has wider margins
        return True


def keeps_assets(labels: Labels) -> bool:
    """Return whether a service leaves it to its rollouts to keep assets with their page."""
    return not HTTP_STICKY.read(labels) and not ROLLOUT_STICKY.is_set(labels)
