"""Parse a service's rollout policy (canary or blue-green) from its `skep.rollout.*` labels.

The *share* of a step is its canary weight: the percentage of traffic for the new version.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from enum import StrEnum
from itertools import pairwise
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from manager.outbound.credentials import is_http_url
from manager.rollouts.core.checks import parse_check, validate_check
from manager.state.objects.rollout import (
    DEFAULT_INTERVAL_NS,
    FULL_SET,
    MATCH_SHARE,
    Analysis,
    ConnectionLimit,
    Step,
)
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import parse_duration, unquote
from skep.api.types.gateway import PORT_LABEL
from skep.api.types.services import ServiceSpec
from skep.process.times import MINUTE_NS, SECOND_NS

PREFIX: Final = "skep.rollout."
MAX_LABEL_LENGTH: Final = 4096
MAX_CHECKS: Final = 20
MAX_CHECKS_LENGTH: Final = 8192
_CHECK_PREFIX: Final = "check."
_FULL_SHARE: Final = 100
_SMOKE_TEST_STEP: Final = Step(0, 0)
"""The step in which canary tasks are tested before they get traffic."""
_STEP = re.compile(r"([0-9]{1,3})\s*+%?\s*+(?::\s*+(.+))?")
_GATE = "pause"
_CONNECTIONS: Final = "max-failed-connections"
_MAX_FAILED_CHECKS: Final = 1000
_DEFAULT_LIMIT: Final = ConnectionLimit(5.0, 20)
_CONNECTION_LIMIT = re.compile(r"([0-9]{1,3}(?:\.[0-9]{1,3})?)\s*+%?\s*+(?::\s*+([0-9]{1,9}))?")
# The syntax that release 0.2.0 accepts, by label.
_OLD_DURATION: Final = r"(?:[0-9.]++(?:h|ms|us|ns|m|s)|(?!))++"
_OLD_SYNTAX: Final = {
    "strategy": "rolling|canary|blue-green",
    "steps": rf"(?:\s*+[0-9]++%?(?::(?:pause|{_OLD_DURATION}))?\s*+(?:,(?!$)|$)|(?!))++",
    "replicas": "match|full|[0-9]+",
    "on-fail": "abort|pause",
    _CONNECTIONS: "off|[0-9.]++%?(?::[0-9]+)?",
    **dict.fromkeys(("bake", "deadline", "interval"), _OLD_DURATION),
    **dict.fromkeys(("prometheus", "webhook"), "https?://[^/?]++(?:/.*)?"),
}


class Strategy(StrEnum):
    """The way to replace tasks."""

    ROLLING = "rolling"
    CANARY = "canary"
    BLUE_GREEN = "blue-green"


class RolloutPolicy(Struct, frozen=True, kw_only=True):
    """The parsed rollout labels. The fields have the same meaning as in `Rollout`."""

    strategy: Strategy = Strategy.ROLLING
    steps: tuple[Step, ...] = ()
    canaries: int = MATCH_SHARE
    bake_ns: int = 0
    deadline_ns: int = 60 * MINUTE_NS
    pauses_on_failure: bool = False
    analysis: Analysis | None = None


def validate_labels(labels: Mapping[str, str], *stored: Mapping[str, str]) -> None:
    """Reject labels that exceed a limit, and checks that are not valid PromQL.

    Labels that are unchanged from `stored` are skipped, since an older release allowed them.
    Errors:  InvalidSpec, with the name of an invalid label.
    """
    changed = {
        name.removeprefix(PREFIX): text
        for name, text in labels.items()
        if name.startswith(PREFIX) and all(old.get(name) != text for old in stored)
    }
    for key, text in changed.items():
        if len(text) > MAX_LABEL_LENGTH:
            raise _label_error(
                key, f"it has {len(text)} characters; the limit is {MAX_LABEL_LENGTH}"
            )
    checks = [key for key in changed if key.startswith(_CHECK_PREFIX)]
    lengths = [
        len(text) for name, text in labels.items() if name.startswith(PREFIX + _CHECK_PREFIX)
    ]
    if checks and (len(lengths) > MAX_CHECKS or sum(lengths) > MAX_CHECKS_LENGTH):
        raise _label_error(
            checks[-1],
            f"a service may have at most {MAX_CHECKS} checks, "
            f"with {MAX_CHECKS_LENGTH} characters together",
        )
    for key in checks:
        validate_check(PREFIX + key, unquote(changed[key]))


def uses_new_syntax(spec: ServiceSpec) -> bool:
    """Return whether valid labels use syntax that release 0.2.0 cannot parse."""
    labels = {
        name.removeprefix(PREFIX): text.strip()
        for name, text in spec.Labels.items()
        if name.startswith(PREFIX)
    }
    if any(len(text) > MAX_LABEL_LENGTH for text in labels.values()):
        return False
    has_new_syntax = (labels.get("strategy") == Strategy.ROLLING and len(labels) > 1) or any(
        text != unquote(text) or not re.fullmatch(_OLD_SYNTAX.get(key, "(?s).*"), text)
        for key, text in labels.items()
    )
    if not has_new_syntax or len(labels) > MAX_CHECKS + len(_PARSERS):
        return False
    try:
        parse_rollout_policy(spec)
    except InvalidSpec:
        return False
    return True


def is_global_rollout(spec: ServiceSpec) -> bool:
    """Return whether a global service requests rollouts, which release 0.2.0 refuses."""
    strategy = unquote(spec.Labels.get(f"{PREFIX}strategy", Strategy.ROLLING))
    return spec.Mode.Global is not None and strategy.lower() != Strategy.ROLLING


def parse_rollout_policy(spec: ServiceSpec) -> RolloutPolicy:
    """Return a service's rollout policy.

    Errors:  InvalidSpec, with the name of an invalid label.
    """
    labels = {
        name.removeprefix(PREFIX): unquote(text)
        for name, text in spec.Labels.items()
        if name.startswith(PREFIX)
    }
    checks = {key: labels.pop(key) for key in [*labels] if key.startswith(_CHECK_PREFIX)}
    # Validation rejects unknown labels, but an older release may have stored some.
    settings = {key: _PARSERS[key](key, text) for key, text in labels.items() if key in _PARSERS}
    strategy = settings.pop("strategy", Strategy.ROLLING)
    if strategy is Strategy.ROLLING:
        # An explicit `rolling` switches the other labels off, so that they need not be removed.
        if (settings or checks) and "strategy" not in labels:
            raise _label_error(
                next(iter([*settings, *checks])),
                "it needs skep.rollout.strategy, canary or blue-green",
            )
        return RolloutPolicy()
    mode = spec.Mode
    if mode.ReplicatedJob or mode.GlobalJob:
        raise _label_error(
            "strategy", f"{strategy} needs a replicated or global service, not a job"
        )
    if mode.Global and settings.setdefault("replicas", MATCH_SHARE) == FULL_SET:
        raise _label_error(
            "replicas", "a global service has no room for a full second set of tasks"
        )
    field_names = {"replicas": "canaries", "bake": "bake_ns", "deadline": "deadline_ns"}
    field_names["on-fail"] = "pauses_on_failure"
    if PORT_LABEL in spec.Labels and settings.get(_CONNECTIONS) is not None:
        # Connections through the gateway are not counted, so there may never be enough.
        settings[_CONNECTIONS] = replace(settings[_CONNECTIONS], is_required=False)
    analysis = _parse_analysis(settings, checks)
    overrides: dict[str, Any] = {
        field_names.get(key, key): value for key, value in settings.items()
    }
    policy = RolloutPolicy(
        **{**_DEFAULTS[strategy], **overrides, "strategy": strategy}, analysis=analysis
    )
    if analysis is not None and analysis.smoke and policy.steps[0].share:
        return replace(policy, steps=(_SMOKE_TEST_STEP, *policy.steps))
    return policy


_DEFAULTS: Mapping[Strategy, Mapping[str, Any]] = {
    Strategy.CANARY: {
        "steps": (Step(10, 5 * MINUTE_NS), Step(50, 5 * MINUTE_NS), Step(_FULL_SHARE)),
        "bake_ns": 10 * MINUTE_NS,
    },
    Strategy.BLUE_GREEN: {
        "steps": (Step(_FULL_SHARE),),
        "canaries": FULL_SET,
        "bake_ns": 30 * MINUTE_NS,
    },
}


def _parse_analysis(settings: dict[str, Any], check_labels: Mapping[str, str]) -> Analysis | None:
    """Return the analysis to run during a rollout; remove its labels from `settings`."""
    prometheus, webhook = settings.pop("prometheus", ""), settings.pop("webhook", "")
    interval_ns = settings.pop("interval", DEFAULT_INTERVAL_NS)
    if check_labels and not prometheus:
        raise _label_error(
            next(iter(check_labels)), f"it needs {PREFIX}prometheus, the server's address"
        )
    secrets = {key: settings.pop(f"{key}.secret", "") for key in ("prometheus", "webhook")}
    for key, address in (("prometheus", prometheus), ("webhook", webhook)):
        if secrets[key] and not address:
            raise _label_error(f"{key}.secret", f"it needs {PREFIX}{key}, the server's address")
    max_failed_checks, resumes = settings.pop("max-failed-checks", 0), settings.pop("resume", False)
    smoke = settings.pop("smoke", "")
    connections = settings.pop(_CONNECTIONS, _DEFAULT_LIMIT)
    if not check_labels and not webhook and not smoke and connections is None:
        return None
    checks = [
        parse_check(PREFIX + key, key.removeprefix(_CHECK_PREFIX), text)
        for key, text in check_labels.items()
    ]
    return Analysis(
        prometheus=prometheus,
        checks=checks,
        webhook=webhook,
        interval_ns=interval_ns,
        smoke=smoke,
        connections=connections,
        prometheus_secret=secrets["prometheus"],
        webhook_secret=secrets["webhook"],
        max_failed_checks=max_failed_checks,
        resumes=resumes,
    )


def _parse_connection_limit(key: str, text: str) -> ConnectionLimit | None:
    """Parse `1%`, or `1%:200` with the minimum number of connections; None for `off`."""
    if text.lower() == "off":
        return None
    match = _CONNECTION_LIMIT.fullmatch(text)
    if match is None:
        raise _label_error(key, f"{text!r} is not a limit: write 1%, 0.5%:200 or off")
    max_percent, min_connections = float(match[1]), int(match[2] or _DEFAULT_LIMIT.min_connections)
    if max_percent > _FULL_SHARE:
        raise _label_error(key, f"a share cannot exceed 100: {text}")
    if not min_connections:
        raise _label_error(key, f"{text}: at least one connection is needed")
    return ConnectionLimit(max_percent, min_connections, is_required=True)


def _parse_url(key: str, text: str) -> str:
    if not is_http_url(text):
        # The text may contain a password.
        raise _label_error(key, "this is not an address: write http://host:port")
    return text


def _parse_service_name(key: str, text: str) -> str:
    if not text:
        raise _label_error(key, "name the service whose job is the test")
    return text


def _parse_secret_name(key: str, text: str) -> str:
    if not text or "," in text:
        raise _label_error(key, "name one secret")
    return text


def _parse_max_failed_checks(key: str, text: str) -> int:
    if not re.fullmatch("[0-9]{1,4}", text) or int(text) > _MAX_FAILED_CHECKS:
        raise _label_error(key, f"{text!r} is not a number from 0 to {_MAX_FAILED_CHECKS}")
    return int(text)


def _parse_resume(key: str, text: str) -> bool:
    return _parse_choice(key, text, ["manual", "auto"]) == "auto"


def _parse_interval(key: str, text: str) -> int:
    interval_ns = _parse_duration(key, text)
    if interval_ns < SECOND_NS:
        raise _label_error(key, f"{text} is too short: the minimum is 1s")
    return interval_ns


def _parse_strategy(key: str, text: str) -> Strategy:
    return Strategy(_parse_choice(key, text, [*Strategy]))


def _parse_steps(key: str, text: str) -> tuple[Step, ...]:
    """Parse `10:5m,50:pause,100`: canary weights, each with a duration or a manual gate."""
    steps = tuple(_parse_step(key, part.strip()) for part in text.lower().rstrip(",").split(","))
    shares = [step.share for step in steps]
    if any(earlier >= later for earlier, later in pairwise(shares)):
        raise _label_error(key, f"each share must be larger than the one before: {text}")
    if shares[-1] > _FULL_SHARE:
        raise _label_error(key, f"a share cannot exceed 100: {text}")
    return steps if shares[-1] == _FULL_SHARE else (*steps, Step(_FULL_SHARE))


def _parse_step(key: str, text: str) -> Step:
    match = _STEP.fullmatch(text)
    if match is None:
        raise _label_error(key, f"{text!r} is not a step: write 10:5m, 50:pause or 100")
    share, hold = int(match[1]), match[2]
    if hold is None or hold == _GATE:
        return Step(share)
    return Step(share, _parse_duration(key, hold))


def _parse_canaries(key: str, text: str) -> int:
    if text.lower() in ("match", "full"):
        return MATCH_SHARE if text.lower() == "match" else FULL_SET
    if not text.isascii() or not text.isdecimal() or not int(text[:9]):
        raise _label_error(key, f"{text!r} is neither match, full nor a positive number")
    return int(text[:9])


def _parse_duration(key: str, text: str) -> int:
    duration_ns = parse_duration(text)
    if duration_ns is None:
        raise _label_error(key, f"{text!r} is not a duration: write 90s, 5m or 1h30m")
    return duration_ns


def _parse_on_fail(key: str, text: str) -> bool:
    return _parse_choice(key, text, ["abort", "pause"]) == "pause"


def _parse_choice(key: str, text: str, choices: list[str]) -> str:
    for choice in choices:
        if re.sub("[-_/ ]", "", text.lower()) == choice.replace("-", ""):
            return choice
    raise _label_error(key, f"expected {' or '.join(choices)}, not {text!r}")


_PARSERS: Mapping[str, Callable[[str, str], Any]] = {
    "strategy": _parse_strategy,
    "steps": _parse_steps,
    "replicas": _parse_canaries,
    "bake": _parse_duration,
    "deadline": _parse_duration,
    "on-fail": _parse_on_fail,
    "prometheus": _parse_url,
    "webhook": _parse_url,
    "prometheus.secret": _parse_secret_name,
    "webhook.secret": _parse_secret_name,
    "max-failed-checks": _parse_max_failed_checks,
    "resume": _parse_resume,
    "smoke": _parse_service_name,
    "interval": _parse_interval,
    _CONNECTIONS: _parse_connection_limit,
}


def _label_error(key: str, reason: str) -> InvalidSpec:
    return InvalidSpec(f"label {PREFIX}{key}: {reason}")
