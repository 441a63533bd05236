"""The labels for a rollout's checks: failed connections, Prometheus, webhooks and smoke tests."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.labels.row import Access, Label, Prerequisite, requires_opt_in
from skep.api.labels.table.rollouts import (
    FULL_SHARE,
    IGNORED_SEPARATORS,
    NEEDS_STRATEGY,
    ROLLOUT_STRATEGY,
    ROLLOUTS,
    Strategy,
)
from skep.api.labels.value_types import (
    SECRET_NAME,
    URL,
    ValueType,
    choice,
    duration,
    integer,
    match,
    or_off,
    switch,
    text,
)

_MIN_CONNECTIONS: Final = 20


def _parse_connection_limit(value: str) -> tuple[float, int]:
    """Return the percentage of connections that may fail, and the minimum sample size."""
    limit = match(r"([0-9]{1,3}(?:\.[0-9]{1,3})?)\s*+%?\s*+(?::\s*+([0-9]{1,9}))?", value)
    max_percent, min_connections = float(limit[1]), int(limit[2] or _MIN_CONNECTIONS)
    if max_percent > FULL_SHARE:
        raise ValueError(f"a share cannot exceed 100: {value}")
    if not min_connections:
        raise ValueError(f"{value}: at least one connection is needed")
    return max_percent, min_connections


_RESUME: Final = choice(("manual", "auto"), ignores=IGNORED_SEPARATORS)


def _unless_rolling(prerequisite: Prerequisite) -> Prerequisite:
    """Waive a prerequisite if the strategy is set to `rolling`, which disables the other labels."""
    return replace(
        prerequisite,
        is_met=lambda labels: (
            prerequisite.is_met(labels) or ROLLOUT_STRATEGY.find(labels) is Strategy.ROLLING
        ),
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
    help="The percentage of connections to the new tasks that may fail. A number after a colon "
    "sets how many connections are needed before the limit applies.",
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
    help="The address of a Prometheus server that the managers can reach.",
)
_NEEDS_PROMETHEUS: Final[Prerequisite] = _unless_rolling(
    requires_opt_in(ROLLOUT_PROMETHEUS, "the server's address")
)
ROLLOUT_PROMETHEUS_SECRET: Final = Label(
    name="skep.rollout.prometheus.secret",
    type=SECRET_NAME,
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(NEEDS_STRATEGY, _NEEDS_PROMETHEUS),
    is_public=True,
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
    help="The URL of a webhook that approves or rejects the rollout.",
)
ROLLOUT_WEBHOOK_SECRET: Final = Label(
    name="skep.rollout.webhook.secret",
    type=SECRET_NAME,
    topic=ROLLOUTS,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(
        NEEDS_STRATEGY,
        _unless_rolling(requires_opt_in(ROLLOUT_WEBHOOK, "the server's address")),
    ),
    is_public=True,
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
    is_public=True,
    help="A job that must complete before the new tasks get traffic.",
)
