"""A rollout's stable and canary traffic per time interval, and its API representation."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from itertools import accumulate, zip_longest

from msgspec import Struct

from manager.rollouts.analysis.core.histogram import interpolate_quantile_ms
from skep.api.types.deploys.rollouts import RolloutSeries, SideSeries
from skep.api.types.networking.gateway import RequestCount


class Traffic(Struct, frozen=True, gc=False):
    """The request or connection counts of one version; fractional if a report spans intervals.

    by_weight: the part of `total` routed by weight, not by a header, cookie or preview host.
    """

    total: float = 0
    by_weight: float = 0
    errors: float = 0
    latencies: tuple[float, ...] = ()

    @classmethod
    def from_requests(cls, by_weight: RequestCount, by_match: RequestCount) -> Traffic:
        """Create an instance from a gateway's request counts."""
        count = by_weight + by_match
        return cls(count.requests, by_weight.requests, count.errors, count.latencies)

    def add(self, other: Traffic, fraction: float = 1) -> Traffic:
        """Return the sum of this traffic and a fraction of `other`."""
        buckets = zip_longest(self.latencies, other.latencies, fillvalue=0)
        return Traffic(
            self.total + other.total * fraction,
            self.by_weight + other.by_weight * fraction,
            self.errors + other.errors * fraction,
            tuple([count + added * fraction if added else count for count, added in buckets]),
        )


class Interval(Struct, gc=False):
    """The traffic in one time interval. `share` is the canary weight in percent."""

    start_s: float
    end_s: float
    stable: Traffic = Traffic()
    canary: Traffic = Traffic()
    share: int = 0

    @property
    def duration_s(self) -> float:
        """The length of the interval."""
        return self.end_s - self.start_s

    def add(self, other: Interval, fraction: float = 1) -> None:
        """Add a fraction of the traffic of `other`."""
        self.stable = self.stable.add(other.stable, fraction)
        self.canary = self.canary.add(other.canary, fraction)


def build_series(
    unit: str, intervals: Sequence[Interval], rate_window_s: float | None
) -> RolloutSeries:
    """Return one point for each interval.

    rate_window_s: the minimum window over which rates are averaged; None if no traffic is counted.
    """
    stable = [interval.stable for interval in intervals]
    canary = [interval.canary for interval in intervals]
    return RolloutSeries(
        Unit=unit,
        Times=[round(interval.end_s, 3) for interval in intervals],
        WantedShare=[interval.share for interval in intervals],
        MeasuredShare=[
            _compute_percent(
                canary_traffic.by_weight, stable_traffic.by_weight + canary_traffic.by_weight
            )
            for stable_traffic, canary_traffic in zip(stable, canary, strict=True)
        ],
        Stable=_build_side_series(stable, _compute_rates(intervals, stable, rate_window_s)),
        Canary=_build_side_series(canary, _compute_rates(intervals, canary, rate_window_s)),
    )


def _build_side_series(counts: Sequence[Traffic], rates: list[float | None]) -> SideSeries:
    return SideSeries(
        PerSecond=rates,
        ErrorPercent=[_compute_percent(traffic.errors, traffic.total) for traffic in counts],
        P50Ms=[interpolate_quantile_ms(traffic.latencies, 0.5) for traffic in counts],
        P99Ms=[interpolate_quantile_ms(traffic.latencies, 0.99) for traffic in counts],
    )


def _compute_rates(
    intervals: Sequence[Interval], counts: Sequence[Traffic], window_s: float | None
) -> list[float | None]:
    if window_s is None:
        return [None] * len(intervals)
    starts_s = [interval.start_s for interval in intervals]
    totals = [0, *accumulate(traffic.total for traffic in counts)]
    rates: list[float | None] = []
    for end, interval in enumerate(intervals, 1):
        first = max(bisect_right(starts_s, interval.end_s - window_s, hi=end) - 1, 0)
        rates.append(round((totals[end] - totals[first]) / (interval.end_s - starts_s[first]), 3))
    return rates


def _compute_percent(part: float, total: float) -> float | None:
    # Clamp to 100 %: a connection may be opened in one interval and time out in a later one.
    return round(min(100 * part / total, 100.0), 2) if total else None
