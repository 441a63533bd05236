"""Parse a service's autoscaling policy from its `skep.autoscale.*` labels."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import Struct

from manager.outbound.credentials import is_http_url
from skep.api.cluster_errors import InvalidSpec
from skep.api.go_text import parse_size
from skep.api.labels.values import parse_boolean, parse_duration, unquote
from skep.api.types.services import ServiceSpec

PREFIX: Final = "skep.autoscale."
MAX_LABEL: Final = f"{PREFIX}max"
"""Every autoscaled service has this label."""

_MAX_LABEL_LENGTH: Final = 4096
_MAX_WINDOW_S: Final = 24 * 3600
_MIN_MEMORY_BYTES: Final = 2**20
# A larger number without a unit is more likely a percentage than a number of cores.
_MAX_PLAIN_CORES: Final = 8
_QUANTITY = re.compile(r"([0-9]{1,15}(?:\.[0-9]{0,9})?|\.[0-9]{1,9})\s*+(.*)", re.DOTALL)
_CPU_UNITS: Final = {"m": 0.001, **dict.fromkeys(("", "cpu", "cpus", "core", "cores"), 1.0)}
_RATE_UNITS: Final = {
    **dict.fromkeys(("", "/s", "/sec", "/second", "rps"), 1.0),
    **dict.fromkeys(("/m", "/min", "/minute", "rpm"), 1 / 60),
}
# Each of these labels is useless without the other label.
_COMPANIONS: Final = (
    ("query", "prometheus", "the server's address"),
    ("query", "query.target", "the value that one task can handle"),
    ("query.target", "query", "a PromQL query for the total load"),
    ("prometheus", "query", "a PromQL query for the total load"),
    ("prometheus.secret", "prometheus", "the server's address"),
)


class ResourceTarget(Struct, frozen=True):
    """A task's target usage: cores or bytes, or else a fraction of its reservation."""

    value: float
    is_relative: bool = False


class AutoscalePolicy(Struct, frozen=True, kw_only=True):
    """The parsed labels. All targets apply to one task.

    tolerance:      the relative deviation from the target that causes no change.
    up_window_s:    the count rises only to the lowest recommendation of this period.
    down_window_s:  the count falls only to the highest recommendation of this period.
    warm_up_s:      the time after its start in which a task's CPU and memory are ignored.
    fallback:       the minimum count while a metric cannot be read.
    """

    min_replicas: int = 1
    max_replicas: int
    cpu: ResourceTarget | None = None
    memory: ResourceTarget | None = None
    requests_per_s: float = 0.0
    query: str = ""
    query_target: float = 0.0
    prometheus: str = ""
    prometheus_secret: str = ""
    tolerance: float = 0.1
    up_window_s: float = 0.0
    down_window_s: float = 300.0
    warm_up_s: float = 10.0
    fallback: int = 1
    is_paused: bool = False

    @property
    def wakes_on_request(self) -> bool:
        """Whether the service scales to zero, and a request then starts a task."""
        return not self.min_replicas and bool(self.requests_per_s) and not self.is_paused

    def clamp(self, replicas: int) -> int:
        """Return the nearest count within the bounds."""
        return min(max(replicas, self.min_replicas), self.max_replicas)


def get_policy(spec: ServiceSpec) -> AutoscalePolicy | None:
    """Return a service's policy; None without one, or if an older release stored invalid labels."""
    if MAX_LABEL not in spec.Labels or spec.Mode.Replicated is None:
        return None
    try:
        return parse_policy(spec.Labels)
    except InvalidSpec:
        return None


def parse_policy(labels: Mapping[str, str]) -> AutoscalePolicy | None:
    """Parse the autoscaling labels; None if there are none. Errors: InvalidSpec."""
    texts = {key: labels[PREFIX + key] for key in _FIELDS if PREFIX + key in labels}
    if not texts:
        return None
    values = {_FIELDS[key][0]: _parse_label(key, text) for key, text in texts.items()}
    for key, companion, meaning in ((next(iter(texts)), "max", "the most replicas"), *_COMPANIONS):
        if key in texts and companion not in texts:
            raise label_error(key, f"it needs {PREFIX}{companion}, {meaning}")
    policy = AutoscalePolicy(**values)
    if not (policy.cpu or policy.memory or policy.requests_per_s or policy.query):
        raise label_error("max", f"it needs a target: {PREFIX}cpu, .memory, .requests or .query")
    _check_counts(policy)
    return policy


def label_error(key: str, reason: str) -> InvalidSpec:
    """Return the error for an invalid label; `key` is its name without the prefix."""
    return InvalidSpec(f"label {PREFIX}{key}: {reason}")


def _parse_label(key: str, text: str) -> Any:
    if len(text) > _MAX_LABEL_LENGTH:
        raise label_error(key, f"it has {len(text)} characters; the limit is {_MAX_LABEL_LENGTH}")
    _, parse, expected = _FIELDS[key]
    value = parse(unquote(text))
    if value is None:
        # An address may contain a password.
        quoted = "this" if key == "prometheus" else repr(text[:100])
        raise label_error(key, f"{quoted} is not {expected}")
    return value


def _check_counts(policy: AutoscalePolicy) -> None:
    if not policy.max_replicas:
        raise label_error("max", "it must be at least 1")
    for key, count in (("min", policy.min_replicas), ("fallback", policy.fallback)):
        if count > policy.max_replicas:
            raise label_error(key, f"{count} is more than {MAX_LABEL}, {policy.max_replicas}")
    if not policy.min_replicas and not (policy.requests_per_s or policy.query):
        raise label_error(
            "min",
            "CPU and memory cannot wake a service that has no tasks: "
            f"write 1, or add {PREFIX}requests or {PREFIX}query",
        )


def _split_quantity(text: str) -> tuple[float, str]:
    """Split a text into its number and its unit in lower case; (0, "?") without a number."""
    match = _QUANTITY.fullmatch(text)
    return (0.0, "?") if match is None else (float(match[1]), match[2].lower().replace(" ", ""))


def _parse_count(text: str) -> int | None:
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else None


def _parse_cpu(text: str) -> ResourceTarget | None:
    number, unit = _split_quantity(text)
    if not number or (not unit and number > _MAX_PLAIN_CORES):
        return None
    if unit == "%":
        return ResourceTarget(number / 100, is_relative=True)
    return ResourceTarget(number * _CPU_UNITS[unit]) if unit in _CPU_UNITS else None


def _parse_memory(text: str) -> ResourceTarget | None:
    number, unit = _split_quantity(text)
    if unit == "%":
        return ResourceTarget(number / 100, is_relative=True) if number else None
    # Kubernetes writes Mi and Gi.
    size = (
        number * (parse_size(f"1{unit.removesuffix('i')}") or 0) if unit[:1].isalpha() else number
    )
    is_valid = size >= _MIN_MEMORY_BYTES and (not unit or unit.isalpha())
    return ResourceTarget(size) if is_valid else None


def _parse_rate(text: str) -> float | None:
    number, unit = _split_quantity(text)
    return number * _RATE_UNITS.get(unit, 0) or None


def _parse_positive(text: str) -> float | None:
    number, unit = _split_quantity(text)
    return number if number and not unit else None


def _parse_tolerance(text: str) -> float | None:
    number, unit = _split_quantity(text)
    fraction = number / 100 if unit == "%" else number
    return fraction if unit in ("", "%") and fraction < 1 else None


def _parse_window(text: str) -> float | None:
    duration_ns = parse_duration(text)
    return None if duration_ns is None or duration_ns > _MAX_WINDOW_S * 1e9 else duration_ns / 1e9


_COUNT: Final = "a number of replicas"
_DURATION: Final = "a duration of at most 24h: write 30s or 5m"
# For each label: its field, a parser that returns None for an invalid value, and the valid values.
_FIELDS: Final[Mapping[str, tuple[str, Callable[[str], Any], str]]] = {
    "min": ("min_replicas", _parse_count, _COUNT),
    "max": ("max_replicas", _parse_count, _COUNT),
    "cpu": ("cpu", _parse_cpu, "a target: write 70% of the reservation, 0.5 cores or 500m"),
    "memory": ("memory", _parse_memory, "a target: write 80% of the reservation, or 512M"),
    "requests": ("requests_per_s", _parse_rate, "a rate for one task: write 100/s or 30/m"),
    "query": ("query", lambda text: text or None, "a PromQL query"),
    "query.target": ("query_target", _parse_positive, "a positive number"),
    "prometheus": (
        "prometheus",
        lambda text: text if is_http_url(text) else None,
        "an address: write http://host:port",
    ),
    "prometheus.secret": (
        "prometheus_secret",
        lambda text: text if text and "," not in text else None,
        "the name of one secret",
    ),
    "tolerance": ("tolerance", _parse_tolerance, "a tolerance below 100%: write 10% or 0.1"),
    "up-window": ("up_window_s", _parse_window, _DURATION),
    "down-window": ("down_window_s", _parse_window, _DURATION),
    "warm-up": ("warm_up_s", _parse_window, _DURATION),
    "fallback": ("fallback", _parse_count, _COUNT),
    "paused": ("is_paused", parse_boolean, "true or false"),
}
