"""The labels of canary and blue-green rollouts, of their analysis, and of notifications.

The *share* of a step is its canary weight: the percentage of traffic for the new version.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from enum import StrEnum
from functools import partial
from itertools import pairwise
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.labels.row import Access, Label, LabelScope, Prerequisite, Topic, needs_label
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.value_types import (
    MAX_COUNT,
    SECRET_NAME,
    URL,
    ValueType,
    choice,
    duration,
    integer,
    match,
    or_off,
    respell_switch,
    sequence,
    switch,
    text,
)
from skep.api.labels.values import parse_duration
from skep.api.types.gateway import LATENCY_BOUNDS_MS, RequestField

ROLLOUTS: Final = Topic("rollouts", "rollouts.md", "skep.rollout.")
NOTIFICATIONS: Final = Topic("notifications", "rollouts.md#notifications")

FULL_SHARE: Final = 100
# Sentinel canary counts: `match` is proportional to the canary weight; `full` is all replicas.
MATCH_SHARE, FULL_SET = 0, -1
ERRORS, LATENCY, STATUSES = "errors", "latency", "statuses"
STICKY_COOKIE: Final = RequestField(name="skep-rollout", is_cookie=True)

_METRICS: Final = frozenset({ERRORS, LATENCY, STATUSES})
_MIN_CONNECTIONS: Final = 20
_MAX_PERCENTILES: Final = 100
_FIELD_NAME: Final = r"[A-Za-z0-9_.-]{1,100}"
IGNORED_SEPARATORS: Final = "-_/ "
STORED_OFF_WORDS: Final = "off false no none"  # stored as written; see `or_off`


class Strategy(StrEnum):
    """The strategy by which an update replaces tasks."""

    ROLLING = "rolling"
    CANARY = "canary"
    BLUE_GREEN = "blue-green"


class LatencyLimit(Struct, frozen=True):
    """An upper limit for a latency percentile, rounded up to a histogram bucket's bound."""

    percentile: float
    limit_ms: int


def _parse_steps(value: str) -> tuple[tuple[int, int | None], ...]:
    """Return the share of each step, with its duration in nanoseconds, or None to pause."""
    steps = tuple(_parse_step(part.strip()) for part in value.lower().rstrip(",").split(","))
    shares = [share for share, _ in steps]
    if any(earlier >= later for earlier, later in pairwise(shares)):
        raise ValueError(f"each share must be larger than the one before: {value}")
    if shares[-1] > FULL_SHARE:
        raise ValueError(f"a share cannot exceed 100: {value}")
    return steps if shares[-1] == FULL_SHARE else (*steps, (FULL_SHARE, None))


def _parse_step(value: str) -> tuple[int, int | None]:
    step = re.fullmatch(r"([0-9]{1,3})\s*+%?\s*+(?::\s*+(.+))?", value)
    if step is None:
        raise ValueError(f"{value!r} is not a step: write 10:5m, 50:pause or 100")
    if step[2] in (None, "pause"):
        return int(step[1]), None
    if (hold_ns := parse_duration(step[2])) is None:
        raise ValueError(f"{step[2]!r} is not a duration: write 90s, 5m or 1h30m")
    return int(step[1]), hold_ns


def _parse_canary_count(value: str) -> int:
    if value.lower() in ("match", "full"):
        return MATCH_SHARE if value.lower() == "match" else FULL_SET
    return integer(1, MAX_COUNT).parse(match("[0-9]+", value)[0][:9])


def _parse_connection_limit(value: str) -> tuple[float, int]:
    """Return the percentage of connections that may fail, and the minimum sample size."""
    limit = match(r"([0-9]{1,3}(?:\.[0-9]{1,3})?)\s*+%?\s*+(?::\s*+([0-9]{1,9}))?", value)
    max_percent, min_connections = float(limit[1]), int(limit[2] or _MIN_CONNECTIONS)
    if max_percent > FULL_SHARE:
        raise ValueError(f"a share cannot exceed 100: {value}")
    if not min_connections:
        raise ValueError(f"{value}: at least one connection is needed")
    return max_percent, min_connections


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
_RESUME: Final = choice(("manual", "auto"), ignores=IGNORED_SEPARATORS)
_METRIC_LIST: Final = ValueType(
    "list",
    "errors, latency, statuses, or several with commas",
    _parse_metrics,
    _METRICS,
    (ERRORS, LATENCY, STATUSES),
)

ROLLOUT_STRATEGY: Final = Label(
    name="skep.rollout.strategy",
    type=choice(Strategy, ignores=IGNORED_SEPARATORS),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="rolling",
    needs=(Prerequisite("a service that is not a job, for canary and blue-green"),),
    help="How an update replaces the tasks. `rolling` is Docker's rolling update; setting it "
    "disables the other rollout labels.",
)
NEEDS_STRATEGY: Final = needs_label(ROLLOUT_STRATEGY, "canary or blue-green")


def _unless_rolling(prerequisite: Prerequisite) -> Prerequisite:
    """Waive a prerequisite if the strategy is set to `rolling`, which disables the other labels."""
    return replace(
        prerequisite,
        is_met=lambda labels: (
            prerequisite.is_met(labels) or ROLLOUT_STRATEGY.find(labels) is Strategy.ROLLING
        ),
    )


# Releases 0.3.0 and 0.4.0 accept these HTTP labels without a strategy, so its absence only warns.
_NEEDS_HTTP_ROLLOUT: Final = (
    needs_label(HTTP_TARGET_PORT, "so that the gateway sees the requests"),
    replace(NEEDS_STRATEGY, is_required=False),
)
ROLLOUT_STEPS: Final = Label(
    name="skep.rollout.steps",
    type=sequence("steps such as 10:5m,50:pause,100", _parse_steps),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="10:5m,50:5m,100",
    default_note="for blue-green `100`",
    needs=(NEEDS_STRATEGY,),
    help="The percentages of traffic for the new version, each with a duration, or with `pause` "
    "to wait for a promotion.",
)
ROLLOUT_REPLICAS: Final = Label(
    name="skep.rollout.replicas",
    type=ValueType(
        "integer", "match, full or a positive number", _parse_canary_count, 0, ("match", "full")
    ),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="match",
    default_note="for blue-green `full`",
    needs=(NEEDS_STRATEGY,),
    help="The number of new tasks: in proportion to their traffic, a full set, or a fixed number.",
)
ROLLOUT_BAKE: Final = Label(
    name="skep.rollout.bake",
    type=duration(),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="10m",
    default_note="for blue-green `30m`",
    needs=(NEEDS_STRATEGY,),
    help="How long the old tasks are kept after all traffic has moved to the new ones.",
)
ROLLOUT_DEADLINE: Final = Label(
    name="skep.rollout.deadline",
    type=duration(),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="1h",
    needs=(NEEDS_STRATEGY,),
    help="How long a step's tasks may take to become ready, and a smoke test to complete.",
)
ROLLOUT_ON_FAIL: Final = Label(
    name="skep.rollout.on-fail",
    type=choice(("abort", "pause"), ignores=IGNORED_SEPARATORS),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="abort",
    needs=(NEEDS_STRATEGY,),
    help="The action on failure. `pause` keeps the new tasks, without traffic, for inspection.",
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
    default="false",
    needs=_NEEDS_HTTP_ROLLOUT,
    help="Keeps each user on one version, using Skep's cookie or your own cookie or header.",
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
ROLLOUT_MAX_FAILED_CONNECTIONS: Final = Label(
    name="skep.rollout.max-failed-connections",
    type=or_off(
        ValueType(
            "percentage", "a limit such as 1% or 0.5%:200", _parse_connection_limit, (0.0, 0)
        ),
        None,
    ),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="5%:20",
    needs=(NEEDS_STRATEGY,),
    help="The percentage of connections to the new tasks that may fail, and after a colon the "
    "minimum number of connections for the limit to apply.",
)
ROLLOUT_PROMETHEUS: Final = Label(
    name="skep.rollout.prometheus",
    type=URL,
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.REQUESTS,
    needs=(
        NEEDS_STRATEGY,
        Prerequisite(
            "skep.rollout.check.NAME, a comparison in PromQL",
            lambda labels: ROLLOUT_CHECK.select(labels),  # noqa: PLW0108 - defined below
            is_required=False,
        ),
    ),
    is_sensitive=True,
    help="The address of a Prometheus server that the managers can reach.",
)
_NEEDS_PROMETHEUS: Final[Prerequisite] = _unless_rolling(
    needs_label(ROLLOUT_PROMETHEUS, "the server's address")
)
ROLLOUT_PROMETHEUS_SECRET: Final = Label(
    name="skep.rollout.prometheus.secret",
    type=SECRET_NAME,
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(NEEDS_STRATEGY, _NEEDS_PROMETHEUS),
    help="A secret with credentials or a CA for the Prometheus server.",
)
ROLLOUT_CHECK: Final[Label[str]] = Label(
    name="skep.rollout.check.NAME",
    type=text("a comparison in PromQL"),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    needs=(NEEDS_STRATEGY, _NEEDS_PROMETHEUS),
    help="A comparison in PromQL that must be true. `$canary` and `$stable` match the task names.",
)
ROLLOUT_WEBHOOK: Final = Label(
    name="skep.rollout.webhook",
    type=URL,
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.REQUESTS,
    needs=(NEEDS_STRATEGY,),
    is_sensitive=True,
    help="The URL of a webhook that approves or rejects the rollout.",
)
ROLLOUT_WEBHOOK_SECRET: Final = Label(
    name="skep.rollout.webhook.secret",
    type=SECRET_NAME,
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(NEEDS_STRATEGY, _unless_rolling(needs_label(ROLLOUT_WEBHOOK, "the server's address"))),
    help="A secret with credentials or a CA for the webhook.",
)
ROLLOUT_MAX_FAILED_CHECKS: Final = Label(
    name="skep.rollout.max-failed-checks",
    type=integer(0, 1000),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default="0",
    needs=(
        NEEDS_STRATEGY,
        Prerequisite(
            f"{ROLLOUT_CHECK} or {ROLLOUT_WEBHOOK}",
            lambda labels: ROLLOUT_CHECK.select(labels) or ROLLOUT_WEBHOOK.is_set(labels),
            is_required=False,
        ),
    ),
    help="How many times each Prometheus check, and the webhook, may fail in one step.",
)
ROLLOUT_INTERVAL: Final = Label(
    name="skep.rollout.interval",
    type=duration(minimum="1s"),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="30s",
    needs=(NEEDS_STRATEGY,),
    help="The time between checks, and how long a new task may take to open its ports.",
)
ROLLOUT_RESUME: Final = Label(
    name="skep.rollout.resume",
    type=switch("auto", "manual", lambda value: _RESUME.parse(value) == "auto"),
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.USER,
    default="manual",
    needs=(NEEDS_STRATEGY,),
    help="Whether a rollout that has paused for missing data resumes when the data returns.",
)
ROLLOUT_SMOKE: Final = Label(
    name="skep.rollout.smoke",
    type=text("the name of the service whose job is the test", "(?s).+"),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    needs=(NEEDS_STRATEGY,),
    help="A job that must complete before the new tasks get traffic.",
)

# An empty value counts as no label, because `skep cluster label` cannot remove labels.
NOTIFY: Final = Label(
    name="skep.rollout.notify",
    type=or_off(replace(URL, hint="an address such as https://host/path"), "", STORED_OFF_WORDS),
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.REQUESTS,
    default_note="on a service, the swarm's",
    max_length=4096,
    may_be_empty=True,
    is_sensitive=True,
    help="The address to which notifications about rollouts are sent.",
)
NOTIFY_SECRET: Final = Label(
    name="skep.rollout.notify.secret",
    type=SECRET_NAME,
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.REQUESTS,
    may_be_empty=True,
    help="A secret with the address, credentials or a CA for notifications.",
)
NOTIFY_FORMAT: Final = Label(
    name="skep.rollout.notify.format",
    type=choice(("json", "slack")),
    topic=NOTIFICATIONS,
    since="0.3.0",
    scopes=(LabelScope.SERVICE, LabelScope.SWARM),
    access=Access.USER,
    default="json",
    default_note="for Slack's host `slack`",
    needs=(
        Prerequisite(
            f"{NOTIFY} or {NOTIFY_SECRET}",
            lambda labels: NOTIFY.is_set(labels) or NOTIFY_SECRET.is_set(labels),
        ),
    ),
    may_be_empty=True,
    help="The format of notifications.",
)
