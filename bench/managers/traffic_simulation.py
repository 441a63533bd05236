"""Simulate a healthy but noisy HTTP service, as the leader's judge sees it.

The service has a daily rhythm, bursts of load that also slow it down, a crawler's 404s, 1 % errors
in clumps, heavy-tailed latency with occasional stalls, and restarts.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from math import cos, exp, log, pi, sqrt
from random import Random
from statistics import NormalDist

from manager.monitoring.anomalies.core.judge import ServiceJudge
from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, RequestCount

DAY_S = 24 * 3600
WEEK_S = 7 * DAY_S
REPORT_PERIOD_S = 5


@dataclass(frozen=True)
class Profile:
    """A service's mean load, its gateways, and the shape of its errors.

    clump_s:    the mean length of a clump, in which half of the requests fail.
    is_steady:  the errors are independent instead, and there are no bursts, stalls or restarts.
    """

    requests_per_s: float = 20.0
    gateways: int = 1
    clump_s: float = 2.0
    error_rate: float = 0.01
    is_steady: bool = False


class _Episodes:
    """Periods that begin at random, with exponentially distributed lengths."""

    def __init__(self, random: Random, gap_s: float, length_s: float, max_s: float) -> None:
        self._random, self._gap_s, self._length_s, self._max_s = random, gap_s, length_s, max_s
        self.start_s = self.end_s = 0.0

    def overlap(self, since_s: float, until_s: float) -> float:
        """Return the share of a window that lies in a period. Windows must not go back."""
        while self.end_s <= since_s:
            self.start_s = self.end_s + self._random.expovariate(1 / self._gap_s)
            length_s = self._random.expovariate(1 / self._length_s)
            self.end_s = self.start_s + min(length_s, self._max_s)
        return max(min(until_s, self.end_s) - max(since_s, self.start_s), 0) / (until_s - since_s)


def draw_count(random: Random, mean: float) -> int:
    """Draw from a Poisson distribution, which is approximated for a large mean."""
    if mean > 30:
        return max(round(random.gauss(mean, sqrt(mean))), 0)
    count, product, limit = 0, random.random(), exp(-mean)
    while product > limit:
        count, product = count + 1, product * random.random()
    return count


@cache
def _list_bucket_shares(median_ms: int) -> list[float]:
    """Return the histogram of a log-normal latency, of which 1 % is fifty times as slow."""
    body, tail = NormalDist(log(median_ms), 0.9), NormalDist(log(50 * median_ms), 0.9)
    below = [0.99 * body.cdf(log(ms)) + 0.01 * tail.cdf(log(ms)) for ms in LATENCY_BOUNDS_MS]
    return [high - low for low, high in zip([0, *below], [*below, 1], strict=True)]


def draw_latencies(random: Random, responses: int, median_ms: int) -> tuple[int, ...]:
    """Draw a histogram of about this many responses."""
    shares = _list_bucket_shares(median_ms)
    if responses > 60:
        return tuple([draw_count(random, responses * share) for share in shares])
    buckets = [0] * len(shares)
    for index in random.choices(range(len(shares)), shares, k=responses):
        buckets[index] += 1
    return tuple(buckets)


def iter_reports(
    profile: Profile, seed: int, duration_s: int, fault_s: float = float("inf")
) -> Iterator[tuple[float, RequestCount, bool]]:
    """Yield each report's time of arrival, its count, and whether a task has just restarted.

    From `fault_s` on, a fifth of the requests fail.
    """
    random = Random(seed)
    clump_gap_s = 0.5 * profile.clump_s / max(profile.error_rate, 1e-12)
    clumps = _Episodes(random, clump_gap_s, profile.clump_s, 5 * profile.clump_s)
    bursts = _Episodes(random, 3 * 3600, 120, 900)
    crawls = _Episodes(random, 6 * 3600, 600, 3600)
    stalls = _Episodes(random, 3600, 2, 10)
    restarts = _Episodes(random, 8 * 3600, 4, 10)
    offsets_s = sorted(random.uniform(0, REPORT_PERIOD_S) for _ in range(profile.gateways))
    phase = random.uniform(0, 2 * pi)
    for round_s in range(REPORT_PERIOD_S, duration_s, REPORT_PERIOD_S):
        for offset_s in offsets_s:
            window = round_s + offset_s - REPORT_PERIOD_S, round_s + offset_s
            mean = profile.requests_per_s * REPORT_PERIOD_S / profile.gateways
            error_share, median_ms, crawled = profile.error_rate, 20, 0
            if not profile.is_steady:
                burst = bursts.overlap(*window)
                crawled = draw_count(random, mean * crawls.overlap(*window))
                mean *= (1 + 0.9 * cos(phase + 2 * pi * round_s / DAY_S)) * (1 + 7 * burst)
                error_share = max(0.5 * clumps.overlap(*window), restarts.overlap(*window))
                median_ms = 1000 if stalls.overlap(*window) > 0.3 else 50 if burst else 20
            faulty = min(max((window[1] - fault_s) / REPORT_PERIOD_S, 0), 1)
            error_share = max(error_share, 0.2 * faulty)
            errors = draw_count(random, mean * error_share)
            requests = errors + draw_count(random, mean * (1 - error_share)) + crawled
            latencies = draw_latencies(random, requests, median_ms)
            is_restart = restarts.start_s < window[1] < restarts.end_s + 2 * REPORT_PERIOD_S
            yield window[1] + 1, RequestCount(requests, errors, latencies), is_restart


def iter_findings(
    profile: Profile, seed: int, duration_s: int, fault_s: float = float("inf")
) -> Iterator[tuple[float, str]]:
    """Run a judge as the leader's loop does; yield the time and the kind of each finding."""
    judge, now_s = ServiceJudge([], 0), 0
    detectors = {"errors": judge.errors.detector, "latency": judge.latency.detector}

    def decide() -> Iterator[tuple[float, str]]:
        judge.decide(now_s)
        for kind, detector in detectors.items():
            if detector.burst is not None and detector.burst.reported_s == now_s:
                yield now_s, kind

    for arrival_s, count, is_restart in iter_reports(profile, seed, duration_s, fault_s):
        while judge.is_busy and now_s < arrival_s:
            yield from decide()
            now_s += 1
        now_s = max(now_s, int(arrival_s) + 1)
        judge.add(count, now_s)
        if is_restart and (burst := judge.errors.detector.burst) is not None:
            burst.is_restart = True
