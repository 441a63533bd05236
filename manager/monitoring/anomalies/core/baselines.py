"""A service's normal error rate and latency, with exponential forgetting."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from operator import add
from typing import Final

from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS

DEFAULT_ERROR_LIMIT: Final = 0.05
"""The tolerated error rate of a service without a past."""
SLOW_LIMIT: Final = 0.1
"""The tolerated share of slow responses."""

_FACTOR: Final = 4
_MIN_ERROR_LIMIT: Final = 0.02
_MAX_ERROR_LIMIT: Final = 0.1
_PRIOR_REQUESTS: Final = 1000
_MIN_SLOW_MS: Final = 200
_MIN_RESPONSES: Final = 50
_BUCKETS: Final = len(LATENCY_BOUNDS_MS) + 1


class ErrorBaseline:
    """The error rate outside problems."""

    def __init__(self) -> None:
        self._errors = self._requests = 0.0

    @property
    def rate(self) -> float | None:
        """The normal error rate; None if too few requests were seen."""
        return self._errors / self._requests if self._requests >= _MIN_RESPONSES else None

    @property
    def limit(self) -> float:
        """The tolerated error rate. Its ceiling keeps a slow decline from becoming normal."""
        weighted = _FACTOR * self._errors + DEFAULT_ERROR_LIMIT * _PRIOR_REQUESTS
        limit = weighted / (self._requests + _PRIOR_REQUESTS)
        return min(max(limit, _MIN_ERROR_LIMIT), _MAX_ERROR_LIMIT)

    def add(self, errors: int, requests: int) -> None:
        """Learn from requests."""
        self._errors += errors
        self._requests += requests

    def decay(self, weight: float) -> None:
        """Reduce the weight of all requests so far."""
        self._errors *= weight
        self._requests *= weight


class LatencyBaseline:
    """The histogram of latencies outside problems.

    p95_ms:   the bucket bound of the 95th percentile; 0 until there are enough responses.
    slow_ms:  the bucket bound above which a response is slow; 0 likewise.
    """

    def __init__(self) -> None:
        self.buckets: list[float] = [0.0] * _BUCKETS
        self.p95_ms = self.slow_ms = 0
        self._first_slow_bucket = _BUCKETS

    def count_slow(self, latencies: Sequence[int]) -> int:
        """Return the number of slow responses in a histogram."""
        return sum(latencies[self._first_slow_bucket :])

    def add(self, latencies: Sequence[float]) -> None:
        """Learn from a histogram. The limit follows with `refresh`."""
        self.buckets[: len(latencies)] = map(add, self.buckets, latencies)

    def decay(self, weight: float) -> None:
        """Reduce the weight of all responses so far."""
        self.buckets = [weight * responses for responses in self.buckets]

    def refresh(self) -> None:
        """Compute the latency that counts as slow, if there are enough responses."""
        totals = [*accumulate(self.buckets)]
        if totals[-1] < _MIN_RESPONSES:
            return
        last = len(LATENCY_BOUNDS_MS) - 1
        self.p95_ms = LATENCY_BOUNDS_MS[min(bisect_left(totals, 0.95 * totals[-1]), last)]
        index = bisect_left(LATENCY_BOUNDS_MS, max(_FACTOR * self.p95_ms, _MIN_SLOW_MS))
        self.slow_ms, self._first_slow_bucket = LATENCY_BOUNDS_MS[min(index, last)], index + 1
