"""Arithmetic on the request counts and latency buckets that gateways report."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate, zip_longest

from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestCount


def compute_increase(count: RequestCount, earlier: RequestCount) -> RequestCount:
    """Return the difference between two readings of a cumulative count, clamped at zero."""
    requests = max(count.requests - earlier.requests, 0)
    buckets = zip_longest(count.latencies, earlier.latencies, fillvalue=0)
    statuses = zip_longest(count.statuses, earlier.statuses, fillvalue=0)
    return RequestCount(
        requests,
        min(max(count.errors - earlier.errors, 0), requests),
        tuple([current - previous if current > previous else 0 for current, previous in buckets]),
        max(count.abandoned - earlier.abandoned, 0),
        tuple([max(current - previous, 0) for current, previous in statuses]),
    )


def count_responses(count: RequestCount) -> int:
    """Return the number of responses in the latency histogram."""
    return sum(count.latencies)


def count_slower(count: RequestCount, limit_ms: float) -> int:
    """Return the number of responses in the buckets that lie entirely above `limit_ms`."""
    return sum(count.latencies[bisect_left(LATENCY_BOUNDS_MS, limit_ms) + 1 :])


def quantile_bound_ms(count: RequestCount, quantile: float) -> int:
    """Return the upper bound of the bucket that holds a quantile; at most the last bound."""
    index = bisect_left([*accumulate(count.latencies)], quantile * count_responses(count))
    return LATENCY_BOUNDS_MS[min(index, len(LATENCY_BOUNDS_MS) - 1)]


def quantile_ms(count: RequestCount, quantile: float) -> float | None:
    """Estimate a quantile by interpolation in its bucket; None without responses."""
    return interpolate_quantile_ms(count.latencies, quantile)


def interpolate_quantile_ms(latencies: Sequence[float], quantile: float) -> float | None:
    """Estimate a quantile from the number of responses in each bucket."""
    rank = quantile * sum(latencies)
    if not rank:
        return None
    lower_ms = 0
    for upper_ms, responses in zip(LATENCY_BOUNDS_MS, latencies, strict=False):
        if rank <= responses:
            return round(lower_ms + (upper_ms - lower_ms) * rank / responses, 1)
        rank, lower_ms = rank - responses, upper_ms
    return float(lower_ms)
