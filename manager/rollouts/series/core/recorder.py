"""Record one rollout's traffic from the counter deltas that nodes report.

Reports are not aligned with the sampling interval, so sampling their sum would produce a sawtooth.
Each delta is instead spread over the time that it covers, and an interval is shown only after every
node has had time to report it.
"""

from __future__ import annotations

from math import inf
from typing import Final, NamedTuple

from msgspec.structs import replace

from manager.rollouts.series.core.intervals import Interval, Traffic, build_series
from skep.api.types.deploys.rollouts import RolloutSeries

SAMPLE_INTERVAL_S: Final = 2.0
MAX_POINTS: Final = 300
# The newest points are never merged, so the errors that abort a long rollout stay visible.
_RECENT_POINTS: Final = 60
_MIN_DURATION_S: Final = 0.002
_GATEWAY_PERIOD_S: Final = 0.5


class ReportSource(NamedTuple):
    """How nodes report traffic.

    max_gap_s: the maximum expected time between two reports from a node that has traffic.
    rate_window_s: see `build_series`.
    """

    unit: str
    max_gap_s: float
    rate_window_s: float | None


REQUESTS: Final = ReportSource("requests", 1.5, 0)
UNCOUNTED: Final = ReportSource("connections", 0, None)


def build_connection_source(heartbeat_period_s: float) -> ReportSource:
    """Return the report source for connection counts, which are sent with heartbeats.

    The counts have 2 s of jitter, so rates are averaged over a longer window.
    """
    return ReportSource("connections", heartbeat_period_s + 1, 20)


class SeriesRecorder:
    """Records the time series of one revision's rollout. `now_s` must never decrease.

    is_inherited: the rollout began under another leader, so each node's first report covers a
    period of unknown length.
    """

    def __init__(
        self, revision: int, source: ReportSource, now_s: float, *, is_inherited: bool = False
    ) -> None:
        self.revision = revision
        self.source = source
        self._is_inherited = is_inherited
        # Delay the first interval: nodes need time to find a new leader, and start counting
        # connections only after their next heartbeat.
        skipped_periods = 2 if is_inherited else 0 if source is REQUESTS else 1
        self._open = Interval(now_s + skipped_periods * source.max_gap_s, inf)
        self._intervals = [self._open]
        self._complete_until_s = now_s
        self._last_reports: dict[str, Interval] = {}
        self._steady_rates: dict[str, float] = {}

    def add(self, node_id: str, stable: Traffic, canary: Traffic, now_s: float) -> None:
        """Record the increase of a node's counts since its last report."""
        if self._is_inherited and node_id not in self._last_reports:
            stable = canary = Traffic()
        duration_s = self._estimate_duration_s(node_id, stable.total + canary.total, now_s)
        report = self._last_reports[node_id] = Interval(now_s - duration_s, now_s, stable, canary)
        self._apportion(report, now_s)

    def sample(self, share: int, now_s: float) -> float:
        """Close the interval if it is due or `share` changed; return the delay to the next call."""
        if share != self._open.share or now_s >= self._open.start_s + SAMPLE_INTERVAL_S:
            self._close_interval(now_s)
        self._open.share = share
        self._complete_until_s = now_s - self.source.max_gap_s
        return min(self._open.start_s + SAMPLE_INTERVAL_S - now_s, SAMPLE_INTERVAL_S)

    def finish(self, now_s: float) -> None:
        """End the series. Each node's unreported traffic is extrapolated from its last report."""
        for report in self._last_reports.values():
            if now_s - report.end_s <= self.source.max_gap_s:
                end_s = report.end_s + report.duration_s
                self._apportion(replace(report, start_s=report.end_s, end_s=end_s), now_s)
        self._close_interval(now_s)
        self._complete_until_s = now_s
        self._last_reports.clear()
        self._steady_rates.clear()

    def to_api(self) -> RolloutSeries:
        """Return the series up to the last interval that every node has had time to report."""
        settled = [
            interval for interval in self._intervals if interval.end_s <= self._complete_until_s
        ]
        return build_series(self.source.unit, settled, self.source.rate_window_s)

    def _estimate_duration_s(self, node_id: str, count: float, now_s: float) -> float:
        """Estimate the length of time that a node's report covers."""
        last = self._last_reports.get(node_id)
        if last is None:
            return _GATEWAY_PERIOD_S if self.source is REQUESTS else self.source.max_gap_s
        gap_s = max(now_s - last.end_s, _MIN_DURATION_S)
        if self.source is not REQUESTS:
            return gap_s
        if gap_s <= self.source.max_gap_s:
            self._steady_rates[node_id] = count / gap_s
            return gap_s
        # After a long gap, the gateway was either idle, or disconnected and now reports a backlog.
        # Estimate the covered time from its last steady rate.
        rate = self._steady_rates.pop(node_id, 0)
        return min(max(count / rate if rate else 0, _GATEWAY_PERIOD_S), gap_s)

    def _apportion(self, report: Interval, now_s: float) -> None:
        for interval in reversed(self._intervals):
            if interval.end_s <= report.start_s:
                break
            start_s = max(interval.start_s, report.start_s)
            overlap_s = min(interval.end_s, report.end_s, now_s) - start_s
            if overlap_s > 0:
                interval.add(report, overlap_s / report.duration_s)

    def _close_interval(self, now_s: float) -> None:
        if now_s < self._open.start_s + _MIN_DURATION_S:
            return
        self._open.end_s = now_s
        if len(self._intervals) > MAX_POINTS:
            self._merge_shortest_pair()
        self._open = Interval(now_s, inf)
        self._intervals.append(self._open)

    def _merge_shortest_pair(self) -> None:
        def rank(index: int) -> tuple[bool, float]:
            first, second = self._intervals[index : index + 2]
            return first.share != second.share, second.end_s - first.start_s

        index = min(range(MAX_POINTS - _RECENT_POINTS), key=rank)
        earlier = self._intervals.pop(index)
        self._intervals[index].start_s = earlier.start_s
        self._intervals[index].add(earlier)
