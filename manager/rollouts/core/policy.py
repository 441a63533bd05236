"""Build a service's rollout policy (canary or blue-green) from its `skep.rollout.*` labels."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from manager.rollouts.core.checks import parse_check, validate_check
from manager.state.objects.rollout import Analysis, ConnectionLimit, Step
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import find_label, list_labels
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.rollout_checks import (
    ROLLOUT_CHECK,
    ROLLOUT_INTERVAL,
    ROLLOUT_MAX_FAILED_CHECKS,
    ROLLOUT_MAX_FAILED_CONNECTIONS,
    ROLLOUT_PROMETHEUS,
    ROLLOUT_PROMETHEUS_SECRET,
    ROLLOUT_RESUME,
    ROLLOUT_SMOKE,
    ROLLOUT_WEBHOOK,
    ROLLOUT_WEBHOOK_SECRET,
)
from skep.api.labels.table.rollouts import (
    FULL_SET,
    MATCH_SHARE,
    NEEDS_STRATEGY,
    ROLLOUT_BAKE,
    ROLLOUT_DEADLINE,
    ROLLOUT_ON_FAIL,
    ROLLOUT_REPLICAS,
    ROLLOUT_STEPS,
    ROLLOUT_STRATEGY,
    ROLLOUTS,
    Strategy,
)
from skep.api.labels.value_types import label_error, unquote
from skep.api.types.services import ServiceSpec

MAX_LABEL_LENGTH: Final = 4096
MAX_CHECKS: Final = 20
MAX_CHECKS_LENGTH: Final = 8192
_SMOKE_TEST_STEP: Final = Step(0, 0)
"""The step in which canary tasks are tested before they get traffic."""
# The syntax that release 0.2.0 accepts, by label.
_OLD_DURATION: Final = r"(?:[0-9.]++(?:h|ms|us|ns|m|s)|(?!))++"
_OLD_SYNTAX: Final = {
    ROLLOUT_STRATEGY.name: "rolling|canary|blue-green",
    ROLLOUT_STEPS.name: rf"(?:\s*+[0-9]++%?(?::(?:pause|{_OLD_DURATION}))?\s*+(?:,(?!$)|$)|(?!))++",
    ROLLOUT_REPLICAS.name: "match|full|[0-9]+",
    ROLLOUT_ON_FAIL.name: "abort|pause",
    ROLLOUT_MAX_FAILED_CONNECTIONS.name: "off|[0-9.]++%?(?::[0-9]+)?",
    **dict.fromkeys(
        (ROLLOUT_BAKE.name, ROLLOUT_DEADLINE.name, ROLLOUT_INTERVAL.name), _OLD_DURATION
    ),
    **dict.fromkeys((ROLLOUT_PROMETHEUS.name, ROLLOUT_WEBHOOK.name), "https?://[^/?]++(?:/.*)?"),
}
# The labels that make up the policy. HTTP-related labels are read on demand instead.
_POLICY_LABELS: Final = [label for label in list_labels(ROLLOUTS) if NEEDS_STRATEGY in label.needs]


class RolloutPolicy(Struct, frozen=True, kw_only=True):
    """The parsed rollout labels. The fields have the same meaning as in `Rollout`."""

    strategy: Strategy = Strategy.ROLLING
    steps: tuple[Step, ...] = ()
    canaries: int = MATCH_SHARE
    bake_ns: int = 0
    deadline_ns: int = ROLLOUT_DEADLINE.default_value
    pauses_on_failure: bool = False
    analysis: Analysis | None = None


def validate_labels(labels: Mapping[str, str], *stored: Mapping[str, str]) -> None:
    """Reject labels that exceed a limit, and checks that are not valid PromQL.

    Labels that are unchanged from `stored` are skipped, since an older release allowed them.
    Errors:  InvalidSpec, with the name of an invalid label.
    """
    for key, text in labels.items():
        if not key.startswith(ROLLOUTS.prefix) or any(old.get(key) == text for old in stored):
            continue
        if len(text) > MAX_LABEL_LENGTH:
            raise label_error(
                key, f"it has {len(text)} characters; the limit is {MAX_LABEL_LENGTH}"
            )
        if key.startswith(ROLLOUT_CHECK.prefix):
            lengths = [*map(len, ROLLOUT_CHECK.select(labels).values())]
            if len(lengths) > MAX_CHECKS or sum(lengths) > MAX_CHECKS_LENGTH:
                raise label_error(
                    key,
                    f"a service may have at most {MAX_CHECKS} checks, "
                    f"with {MAX_CHECKS_LENGTH} characters together",
                )
            validate_check(key, unquote(text))


def uses_new_syntax(spec: ServiceSpec) -> bool:
    """Return whether valid labels use syntax that release 0.2.0 cannot parse."""
    labels = {k: text.strip() for k, text in spec.Labels.items() if k.startswith(ROLLOUTS.prefix)}
    if any(len(text) > MAX_LABEL_LENGTH for text in labels.values()):
        return False
    has_new_syntax = (
        labels.get(ROLLOUT_STRATEGY.name) == Strategy.ROLLING and len(labels) > 1
    ) or any(
        text != unquote(text) or not re.fullmatch(_OLD_SYNTAX.get(key, "(?s).*"), text)
        for key, text in labels.items()
    )
    if not has_new_syntax or len(labels) > MAX_CHECKS + len(_POLICY_LABELS):
        return False
    try:
        parse_rollout_policy(spec)
    except InvalidSpec:
        return False
    return True


def is_global_rollout(spec: ServiceSpec) -> bool:
    """Return whether a global service requests rollouts, which release 0.2.0 refuses."""
    strategy = unquote(spec.Labels.get(ROLLOUT_STRATEGY.name, Strategy.ROLLING))
    return spec.Mode.Global is not None and strategy.lower() != Strategy.ROLLING


def parse_rollout_policy(spec: ServiceSpec) -> RolloutPolicy:
    """Return a service's rollout policy.

    Errors:  InvalidSpec, with the name of an invalid label.
    """
    labels, mode = spec.Labels, spec.Mode
    strategy = ROLLOUT_STRATEGY.parse(labels)
    for key in labels:
        if key.startswith(ROLLOUTS.prefix) and (label := find_label(key)) in _POLICY_LABELS:
            label.bind(key).parse(labels)
    if strategy is Strategy.ROLLING:
        return RolloutPolicy()
    if mode.ReplicatedJob or mode.GlobalJob:
        raise ROLLOUT_STRATEGY.error(f"{strategy} needs a replicated or global service, not a job")
    if strategy is Strategy.BLUE_GREEN:
        replicas = "match" if mode.Global else "full"
        defaults = {
            ROLLOUT_STEPS.name: "100",
            ROLLOUT_BAKE.name: "30m",
            ROLLOUT_REPLICAS.name: replicas,
        }
        labels = defaults | labels
    if mode.Global and ROLLOUT_REPLICAS.read(labels) == FULL_SET:
        raise ROLLOUT_REPLICAS.error("a global service has no room for a full second set of tasks")
    steps = tuple(Step(*step) for step in ROLLOUT_STEPS.read(labels))
    if ROLLOUT_SMOKE.is_set(labels) and steps[0].share:
        steps = (_SMOKE_TEST_STEP, *steps)
    return RolloutPolicy(
        strategy=strategy,
        steps=steps,
        canaries=ROLLOUT_REPLICAS.read(labels),
        bake_ns=ROLLOUT_BAKE.read(labels),
        deadline_ns=ROLLOUT_DEADLINE.read(labels),
        pauses_on_failure=ROLLOUT_ON_FAIL.read(labels) == "pause",
        analysis=_parse_analysis(labels),
    )


def _parse_analysis(labels: Mapping[str, str]) -> Analysis | None:
    """Return the analysis to run during a rollout; None if there is nothing to check."""
    limit = ROLLOUT_MAX_FAILED_CONNECTIONS.read(labels)
    # HTTP services need no minimum connection count: connections via the gateway are not counted.
    is_http = HTTP_TARGET_PORT.is_set(labels)
    is_required = ROLLOUT_MAX_FAILED_CONNECTIONS.is_set(labels) and not is_http
    analysis = Analysis(
        prometheus=ROLLOUT_PROMETHEUS.read(labels),
        checks=[
            parse_check(ROLLOUT_CHECK.prefix + name, name, unquote(text))
            for name, text in ROLLOUT_CHECK.select(labels).items()
        ],
        webhook=ROLLOUT_WEBHOOK.read(labels),
        interval_ns=ROLLOUT_INTERVAL.read(labels),
        smoke=ROLLOUT_SMOKE.read(labels),
        connections=None if limit is None else ConnectionLimit(*limit, is_required=is_required),
        prometheus_secret=ROLLOUT_PROMETHEUS_SECRET.read(labels),
        webhook_secret=ROLLOUT_WEBHOOK_SECRET.read(labels),
        max_failed_checks=ROLLOUT_MAX_FAILED_CHECKS.read(labels),
        resumes=ROLLOUT_RESUME.read(labels),
    )
    return analysis if analysis.checks or analysis.webhook or analysis.smoke or limit else None
