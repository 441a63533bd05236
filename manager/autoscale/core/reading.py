"""A reading of one metric, and the replica count that it recommends."""

from __future__ import annotations

import math
from typing import Final

from msgspec import Struct

from skep.api.types.cluster.autoscale import Metric

# Keeps 0.3 / 0.1 and the like from being rounded up to one more task.
_ROUNDING_ERROR: Final = 1e-9


class Reading(Struct, frozen=True, kw_only=True):
    """A service's total load, and the target for one task.

    The measured `total` can be incomplete, so `low` and `high` bound the true load. Scaling up is
    based on `low`, and scaling down on `high`. With their defaults, the count does not change.
    """

    metric: Metric
    target: float
    total: float | None = None
    low: float = 0.0
    high: float = math.inf
    note: str = ""
    error: str = ""


def recommend(reading: Reading, replicas: int, tolerance: float) -> int:
    """Return the count at which each task meets the target, or `replicas` if within tolerance."""
    capacity = replicas * reading.target
    if reading.low > capacity * (1 + tolerance + _ROUNDING_ERROR):
        return max(_count_tasks(reading.low, reading.target), 1)
    if reading.high < capacity * (1 - tolerance - _ROUNDING_ERROR):
        return _count_tasks(reading.high, reading.target)
    return replicas


def read_query_value(value: float | None, target: float) -> Reading:
    """Return the reading for the result of a Prometheus query; None means no data."""
    if value is None or not math.isfinite(value):
        error = (
            "the result is infinite" if value else "no data: if that means 0, add `or vector(0)`"
        )
        return Reading(metric=Metric.QUERY, target=target, error=error)
    load = max(value, 0.0)
    return Reading(metric=Metric.QUERY, target=target, total=value, low=load, high=load)


def _count_tasks(load: float, target: float) -> int:
    # A query can return any number, but counts are stored in 64 bits.
    return math.ceil(min(load / target, 2**31) - _ROUNDING_ERROR)
