"""The state and the decisions of autoscaling: the response to GET /cluster/autoscalers."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class Metric(StrEnum):
    """A measure of load, in cores, bytes, requests per second, or the unit of the query."""

    CPU = "cpu"
    MEMORY = "memory"
    REQUESTS = "requests"
    QUERY = "query"


class MetricStatus(Struct, frozen=True, kw_only=True, gc=False):
    """The latest reading of a metric.

    Total:     the load of the whole service; null if it is unknown.
    Target:    the load that one task should have.
    Replicas:  the replica count that this metric recommends, before the minimum, the maximum and
               the stabilization windows are applied.
    Note:      a correction that affected `Replicas`, such as tasks that are warming up.
    Error:     why the metric cannot be read, or is incomplete.
    """

    Name: Metric
    Total: float | None
    Target: float
    Replicas: int
    Note: str = ""
    Error: str = ""


class ScalingDecision(Struct, frozen=True, kw_only=True, gc=False):
    """A change of a service's replica count, with the readings that caused it."""

    Time: str
    From: int
    To: int
    Reason: str
    Metrics: list[MetricStatus]


class AutoscalerStatus(Struct, frozen=True, kw_only=True):
    """An autoscaled service. `Decisions` holds its last ten scaling decisions, newest first.

    Message:  why the replica count does not currently follow the metrics; "" if it does.
    Problem:  a fault that a user must fix, such as an unreadable metric; "" for none.
    """

    ID: str
    Service: str
    Replicas: int
    Min: int
    Max: int
    IsPaused: bool
    Metrics: list[MetricStatus]
    Message: str
    Problem: str
    Decisions: list[ScalingDecision]


def format_load(metric: Metric, load: float | None) -> str:
    """Return a load or a target with its unit, such as `0.25 cores`."""
    if load is None:
        return "unknown"
    if metric is Metric.MEMORY:
        return f"{load / 2**20:.0f} MiB"
    number = f"{load:.0f}" if 1000 <= abs(load) < 1e15 else f"{load:.3g}"
    return number + {Metric.CPU: " cores", Metric.REQUESTS: "/s"}.get(metric, "")
