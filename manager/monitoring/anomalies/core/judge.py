"""Judge one service's errors and latency against its own past."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import Final, TypeAlias

from manager.monitoring.anomalies.core.baselines import (
    DEFAULT_ERROR_LIMIT,
    SLOW_LIMIT,
    ErrorBaseline,
    LatencyBaseline,
)
from manager.monitoring.anomalies.core.bursts import Burst
from manager.monitoring.anomalies.core.detector import Detector, Patience
from skep.api.types.networking.gateway import RequestCount

Past: TypeAlias = Sequence[tuple[float, RequestCount]]
"""The steps of a service's history, oldest first: their end and their requests."""

_HALF_LIFE_S: Final = 12 * 3600.0
_REFRESH_S: Final = 60.0
# A report covers about five seconds, and takes one more to arrive.
_REPORT_DELAY_S: Final = 3.0
# A problem that shows this soon in a term may have begun under an earlier leader.
_TAKEOVER_S: Final = 60.0
_NOISY_RATE: Final = 0.002
_CAUTION_S: Final = 3600.0
_CHUNK_RESPONSES: Final = 100
_HANGING_SHARE: Final = 0.75
_MIN_HANGING_REQUESTS: Final = 5
# A higher latency becomes normal once it has lasted as long as the past that it differs from.
_MIN_ADAPTATION_S: Final = 3600.0
_MAX_ADAPTATION_S: Final = 48 * 3600.0


class ErrorJudge:
    """Finds an error rate far above the service's normal rate."""

    def __init__(self, past: Past, now_s: float) -> None:
        self.baseline = ErrorBaseline()
        self.detector = Detector(Patience(min_s=0.0, max_s=60.0))
        for _, count in past:
            if count.errors <= DEFAULT_ERROR_LIMIT * count.requests:
                self.baseline.add(count.errors, count.requests)
        self.failing_since_s: float | None = None
        for end_s, count in reversed(past):
            if count.errors > self.baseline.limit * count.requests:
                self.failing_since_s = end_s
            elif count.requests:
                break
        # The steps of the history are too long to show whether these errors came in bursts.
        if (self.baseline.rate or 0.0) >= _NOISY_RATE and self.failing_since_s is None:
            self.detector.cautious_until_s = now_s + _CAUTION_S

    def count_hits(self, count: RequestCount) -> tuple[int, int]:
        """Return the number of failed requests, and of all requests."""
        return count.errors, count.requests

    def add(self, count: RequestCount, now_s: float) -> None:
        """Add new requests."""
        if count.requests:
            self.detector.add(count.errors, count.requests, self.baseline.limit, now_s)
            if self.detector.burst is None:
                self.baseline.add(count.errors, count.requests)

    def decide(self, now_s: float) -> None:
        """Begin or end a problem, and learn from a burst that was none."""
        if (ended := self.detector.decide(now_s)) and ended.reported_s is None:
            self.baseline.add(ended.hits + ended.calm_hits, ended.trials + ended.calm_trials)


class LatencyJudge:
    """Finds responses that are far slower than the service's normal responses."""

    def __init__(self, past: Past, now_s: float) -> None:
        self.baseline = LatencyBaseline()
        self.detector = Detector(Patience(min_s=20.0, max_s=300.0))
        self.failing_since_s: float | None = None
        self.abandoned = 0  # in the current burst
        self._hanging_count = 0  # abandoned in the latest reports that had few responses
        self._held = LatencyBaseline()  # the responses of the current burst
        self._learning_since_s = next((end_s for end_s, c in past if c.requests), now_s)
        for end_s, latencies in _iter_chunks(past):
            self._held.add(latencies)
            if self.baseline.count_slow(latencies) <= SLOW_LIMIT * sum(latencies):
                self._learn_held()
            elif self.failing_since_s is None:
                self.failing_since_s = end_s
            elif self._has_become_normal(self.failing_since_s, end_s):
                self._learn_held()
        self._held = LatencyBaseline()

    @property
    def is_hanging(self) -> bool:
        """Whether most clients now give up without a response, which makes a burst an outage."""
        return self.detector.is_suspect and self._hanging_count >= _MIN_HANGING_REQUESTS

    def count_hits(self, count: RequestCount) -> tuple[int, int]:
        """Return the number of slow requests, and of all. An abandoned request counts as slow."""
        slow = self.baseline.count_slow(count.latencies)
        return slow + count.abandoned, sum(count.latencies) + count.abandoned

    def add(self, count: RequestCount, now_s: float) -> None:
        """Add new requests."""
        baseline = self.baseline
        if not baseline.slow_ms:
            baseline.add(count.latencies)
            baseline.refresh()
            return
        hits, trials = self.count_hits(count)
        if trials:
            self.detector.add(hits, trials, SLOW_LIMIT, now_s)
            (baseline if self.detector.burst is None else self._held).add(count.latencies)
            self.abandoned += 0 if self.detector.burst is None else count.abandoned
            is_hanging = count.abandoned >= _HANGING_SHARE * trials
            self._hanging_count = self._hanging_count + count.abandoned if is_hanging else 0

    def decide(self, now_s: float) -> None:
        """Begin or end a problem, and learn from a burst that was none."""
        if ended := self.detector.decide(now_s):
            if ended.reported_s is None:
                self.baseline.add(self._held.buckets)
            self._held, self.abandoned, self._hanging_count = LatencyBaseline(), 0, 0
        elif (burst := self.detector.problem) and self._has_become_normal(burst.start_s, now_s):
            self._learn_held()

    def _has_become_normal(self, since_s: float, now_s: float) -> bool:
        past_s = since_s - self._learning_since_s
        return now_s - since_s >= min(max(past_s, _MIN_ADAPTATION_S), _MAX_ADAPTATION_S)

    def _learn_held(self) -> None:
        self.baseline.add(self._held.buckets)
        self.baseline.refresh()
        self._held, self.failing_since_s = LatencyBaseline(), None


def _iter_chunks(past: Past) -> Iterator[tuple[float, Sequence[int]]]:
    """Join steps until each histogram has enough responses for a percentile."""
    chunk, first_end_s = RequestCount(), inf
    for end_s, count in past:
        if count.latencies:
            chunk = chunk + count if chunk.latencies else count
            first_end_s = min(first_end_s, end_s)
            if sum(chunk.latencies) >= _CHUNK_RESPONSES:
                yield first_end_s, chunk.latencies
                chunk, first_end_s = RequestCount(), inf
    if chunk.latencies:
        yield first_end_s, chunk.latencies


class ServiceJudge:
    """Both judges of a service. Call `add` with new requests, and `decide` while `is_busy`."""

    def __init__(self, past: Past, now_s: float) -> None:
        self.errors = ErrorJudge(past, now_s)
        self.latency = LatencyJudge(past, now_s)
        self._created_s = self._refreshed_s = now_s

    @property
    def is_busy(self) -> bool:
        """Whether a burst is in progress, so that a problem may begin or end."""
        return not (self.errors.detector.burst is self.latency.detector.burst is None)

    def add(self, count: RequestCount, now_s: float) -> None:
        """Add the requests that were reported since the previous call."""
        self.errors.add(count, now_s)
        self.latency.add(count, now_s)
        if (age_s := now_s - self._refreshed_s) >= _REFRESH_S:
            self._refreshed_s = now_s
            # Only new data replaces old data, so a quiet night or a long problem forgets nothing.
            weight = 0.5 ** (min(age_s, 10 * _REFRESH_S) / _HALF_LIFE_S)
            if self.errors.detector.burst is None:
                self.errors.baseline.decay(weight)
            if self.latency.detector.burst is None:
                self.latency.baseline.decay(weight)
                self.latency.baseline.refresh()

    def decide(self, now_s: float) -> None:
        """Begin or end problems."""
        self.errors.decide(now_s)
        self.latency.decide(now_s)

    def estimate_start_s(self, judge: ErrorJudge | LatencyJudge, burst: Burst) -> float:
        """Return when a burst's first hit occurred, which may be before this judge existed."""
        if judge.failing_since_s is not None and burst.start_s < self._created_s + _TAKEOVER_S:
            return judge.failing_since_s
        return burst.start_s - _REPORT_DELAY_S


def estimate_relapse_s(burst: Burst) -> float | None:
    """Return when hits returned after a burst's last recovery; None if they never have."""
    return None if burst.relapsed_s is None else burst.relapsed_s - _REPORT_DELAY_S
