"""Build the counts that the anomaly judge reads."""

from __future__ import annotations

from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestCount


def count(requests=100, errors=0, slow=0, abandoned=0):
    """Return requests that take 10 ms, except the slow ones, which take 750 ms."""
    latencies = [{10: requests - slow, 750: slow}.get(ms, 0) for ms in LATENCY_BOUNDS_MS]
    return RequestCount(requests, errors, tuple(latencies), abandoned)
