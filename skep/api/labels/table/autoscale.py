"""Autoscaling labels. All targets are per task."""

from __future__ import annotations

import re
from typing import Any, Final

from msgspec import Struct

from skep.api.go_text import parse_size
from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import (
    BOOLEAN,
    MAX_COUNT,
    SECRET_NAME,
    URL,
    ValueType,
    duration,
    integer,
    match,
    text,
)

AUTOSCALING: Final = Topic("autoscaling policies", "reference/autoscaling.md", "skep.autoscale.")

_MAX_LENGTH: Final = 4096
_MIN_MEMORY_BYTES: Final = 2**20
# A larger number without a unit is more likely a percentage than a number of cores.
_MAX_PLAIN_CORES: Final = 8
_CPU_UNITS: Final = {"m": 0.001, **dict.fromkeys(("", "cpu", "cpus", "core", "cores"), 1.0)}
_RATE_UNITS: Final = {
    **dict.fromkeys(("", "/s", "/sec", "/second", "rps"), 1.0),
    **dict.fromkeys(("/m", "/min", "/minute", "rpm"), 1 / 60),
}
_REPLICAS: Final = integer(0, MAX_COUNT, "a number of replicas")
_WINDOW: Final = duration(maximum="24h")


class ResourceTarget(Struct, frozen=True):
    """A task's target usage: cores or bytes, or else a fraction of its reservation."""

    value: float
    is_relative: bool = False


def _split_quantity(value: str) -> tuple[float, str]:
    """Split a quantity into its number and its lowercase unit."""
    quantity = match(r"([0-9]{1,15}(?:\.[0-9]{0,9})?|\.[0-9]{1,9})\s*+(.*)", value, re.DOTALL)
    return float(quantity[1]), quantity[2].lower().replace(" ", "")


def _parse_cpu(value: str) -> ResourceTarget:
    number, unit = _split_quantity(value)
    if number and unit == "%":
        return ResourceTarget(number / 100, is_relative=True)
    if not number or unit not in _CPU_UNITS or (not unit and number > _MAX_PLAIN_CORES):
        raise ValueError
    return ResourceTarget(number * _CPU_UNITS[unit])


def _parse_memory(value: str) -> ResourceTarget:
    number, unit = _split_quantity(value)
    if number and unit == "%":
        return ResourceTarget(number / 100, is_relative=True)
    if unit:  # Kubernetes writes Mi and Gi
        number *= (unit.isalpha() and parse_size(f"1{unit.removesuffix('i')}")) or 0
    if number < _MIN_MEMORY_BYTES:
        raise ValueError
    return ResourceTarget(number)


def _parse_rate(value: str) -> float:
    number, unit = _split_quantity(value)
    if not number or unit not in _RATE_UNITS:
        raise ValueError
    return number * _RATE_UNITS[unit]


def _parse_positive(value: str) -> float:
    number, unit = _split_quantity(value)
    if not number or unit:
        raise ValueError
    return number


def _parse_tolerance(value: str) -> float:
    number, unit = _split_quantity(value)
    fraction = number / 100 if unit == "%" else number
    if unit not in ("", "%") or fraction >= 1:
        raise ValueError
    return fraction


AUTOSCALE_MAX: Final = Label(
    name="skep.autoscale.max",
    type=integer(1, MAX_COUNT, "a number of replicas of at least 1"),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(
        Prerequisite(
            "a target: skep.autoscale.cpu, .memory, .requests or .query",
            lambda labels: any(label.is_set(labels) for label in _TARGETS),
        ),
        Prerequisite(
            "the mode replicated: global services and jobs have no replica count",
            is_met_by_service=lambda spec: (
                not (spec.Mode.Global or spec.Mode.GlobalJob or spec.Mode.ReplicatedJob)
            ),
        ),
    ),
    max_length=_MAX_LENGTH,
    help="The maximum number of replicas. This label turns autoscaling on.",
)
_NEEDS_MAX: Final[Prerequisite] = requires_opt_in(AUTOSCALE_MAX, "the most replicas")
AUTOSCALE_MIN: Final = Label(
    name="skep.autoscale.min",
    type=_REPLICAS,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="1",
    needs=(_NEEDS_MAX, Prerequisite("skep.autoscale.requests or .query, if it is 0")),
    max_length=_MAX_LENGTH,
    help="The minimum number of replicas. With 0, a request or the query starts the first task.",
)
AUTOSCALE_CPU: Final = Label[ResourceTarget | None](
    name="skep.autoscale.cpu",
    type=ValueType("quantity", "70% of the reservation, 0.5 cores or 500m", _parse_cpu, None),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_MAX, Prerequisite("--reserve-cpu, if it is a percentage")),
    max_length=_MAX_LENGTH,
    help="The target CPU usage per task.",
)
AUTOSCALE_MEMORY: Final = Label[ResourceTarget | None](
    name="skep.autoscale.memory",
    type=ValueType("quantity", "80% of the reservation, or 512M", _parse_memory, None),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_MAX, Prerequisite("--reserve-memory, if it is a percentage")),
    max_length=_MAX_LENGTH,
    help="The target memory usage per task.",
)
AUTOSCALE_REQUESTS: Final = Label(
    name="skep.autoscale.requests",
    type=ValueType("rate", "a rate for one task, such as 100/s or 30/m", _parse_rate, 0.0),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(
        _NEEDS_MAX,
        Prerequisite("skep.http.port, and a host name, published port or network that leads to it"),
    ),
    max_length=_MAX_LENGTH,
    help="The target rate of gateway requests per task.",
)
_NEEDS_QUERY: Final[Prerequisite] = Prerequisite(
    "skep.autoscale.query, a PromQL query for the total load",
    lambda labels: AUTOSCALE_QUERY.is_set(labels),  # noqa: PLW0108 - defined below
)
AUTOSCALE_PROMETHEUS: Final = Label(
    name="skep.autoscale.prometheus",
    type=URL,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(_NEEDS_MAX, _NEEDS_QUERY),
    max_length=_MAX_LENGTH,
    help="The address of the Prometheus server that answers the query.",
)
_NEEDS_PROMETHEUS: Final = requires_opt_in(AUTOSCALE_PROMETHEUS, "the server's address")
AUTOSCALE_PROMETHEUS_SECRET: Final = Label(
    name="skep.autoscale.prometheus.secret",
    type=SECRET_NAME,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.REQUESTS,
    needs=(_NEEDS_MAX, _NEEDS_PROMETHEUS),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="A secret with credentials or a CA for the Prometheus server.",
)
AUTOSCALE_QUERY_TARGET: Final = Label(
    name="skep.autoscale.query.target",
    type=ValueType("number", "a positive number", _parse_positive, 0.0),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_MAX, _NEEDS_QUERY),
    max_length=_MAX_LENGTH,
    help="The part of the query's result that one task can handle.",
)
AUTOSCALE_QUERY: Final[Label[str]] = Label(
    name="skep.autoscale.query",
    type=text("a PromQL query", "(?s).+"),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    needs=(
        _NEEDS_MAX,
        _NEEDS_PROMETHEUS,
        requires_opt_in(AUTOSCALE_QUERY_TARGET, "the value that one task can handle"),
    ),
    max_length=_MAX_LENGTH,
    help="A PromQL query for the total load, such as the length of a queue.",
)
_TARGETS: Final[tuple[Label[Any], ...]] = (
    AUTOSCALE_CPU,
    AUTOSCALE_MEMORY,
    AUTOSCALE_REQUESTS,
    AUTOSCALE_QUERY,
)
AUTOSCALE_TOLERANCE: Final = Label(
    name="skep.autoscale.tolerance",
    type=ValueType(
        "percentage", "a tolerance below 100%, such as 10% or 0.1", _parse_tolerance, 0.0
    ),
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="10%",
    needs=(_NEEDS_MAX,),
    max_length=_MAX_LENGTH,
    help="The deviation from the target that is tolerated without scaling.",
)
AUTOSCALE_UP_WINDOW: Final = Label(
    name="skep.autoscale.up-window",
    type=_WINDOW,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="0",
    needs=(_NEEDS_MAX,),
    max_length=_MAX_LENGTH,
    help="The stabilization window for scaling up: its lowest recommendation applies.",
)
AUTOSCALE_DOWN_WINDOW: Final = Label(
    name="skep.autoscale.down-window",
    type=_WINDOW,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="5m",
    needs=(_NEEDS_MAX,),
    max_length=_MAX_LENGTH,
    help="The stabilization window for scaling down: its highest recommendation applies.",
)
AUTOSCALE_WARM_UP: Final = Label(
    name="skep.autoscale.warm-up",
    type=_WINDOW,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="10s",
    needs=(
        _NEEDS_MAX,
        Prerequisite(
            f"{AUTOSCALE_CPU} or {AUTOSCALE_MEMORY}",
            lambda labels: AUTOSCALE_CPU.is_set(labels) or AUTOSCALE_MEMORY.is_set(labels),
            is_required=False,
        ),
    ),
    max_length=_MAX_LENGTH,
    help="How long the CPU and memory usage of a newly started task is ignored.",
)
AUTOSCALE_FALLBACK: Final = Label(
    name="skep.autoscale.fallback",
    type=_REPLICAS,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="1",
    needs=(_NEEDS_MAX,),
    max_length=_MAX_LENGTH,
    help="The minimum number of replicas while a metric is unavailable.",
)
AUTOSCALE_PAUSED: Final = Label(
    name="skep.autoscale.paused",
    type=BOOLEAN,
    topic=AUTOSCALING,
    since="0.3.0",
    access=Access.USER,
    default="false",
    needs=(_NEEDS_MAX,),
    max_length=_MAX_LENGTH,
    help="Suspends scaling without removing the policy.",
)
