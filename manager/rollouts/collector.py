"""Build the rollout metrics that the API returns: stable and canary traffic, and check results.

The API calls each of the two task groups a *side*, and its percentage of the traffic its *share*.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from manager.rollouts.analysis.core.connections import (
    CONNECTIONS_CHECK,
    ConnectionReports,
    ConnectionTotals,
)
from manager.rollouts.analysis.core.histogram import quantile_ms
from manager.rollouts.analysis.core.outcomes import build_smoke_result, result_names
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.rollouts.analysis.core.requests import RequestAnalyzer
from manager.rollouts.analysis.core.results import CheckResult, CheckResultCache, CheckState
from manager.rollouts.core.history import find_result
from manager.rollouts.core.machine import Verdict, needs_smoke_test
from manager.rollouts.core.traffic import current_period
from manager.rollouts.series.core.recorder import SeriesRecorder
from manager.state.core.query import View
from manager.state.objects.rollout import Rollout
from skep.api.types.deploys.rollouts import RolloutCheck, RolloutSide
from skep.api.types.networking.gateway import RequestCount, Side

_PERCENT: Final = 100


class RolloutMetrics(NamedTuple):
    """The traffic metrics of each side, and the check results. Both are empty if unknown."""

    sides: list[RolloutSide]
    checks: list[RolloutCheck]


@dataclass(frozen=True, slots=True)
class RolloutCollector:
    """Rollout metrics collected in the leader's current term. `series` is keyed by service id."""

    reports: GatewayReports
    connections: ConnectionReports
    check_results: CheckResultCache
    series: dict[str, SeriesRecorder] = field(default_factory=dict)

    def measure(self, view: View, rollout: Rollout) -> RolloutMetrics:
        """Return a rollout's current metrics, or its final metrics if it has just ended."""
        if rollout.is_finished:
            return self.get_final_metrics(rollout)
        return self._build_metrics(rollout, self.reports.ensure_analyzer(view, rollout))

    def get_final_metrics(self, rollout: Rollout) -> RolloutMetrics:
        """Return a rollout's final metrics; empty if it ended before this leader's term."""
        key = rollout.id, rollout.canary
        analyzer = self.reports.analyzers.get(key)
        if (
            analyzer is None
            and key not in self.connections.totals
            and not self.check_results.results(rollout)
        ):
            return RolloutMetrics([], [])
        return self._build_metrics(rollout, analyzer)

    def forget(self, rollout: Rollout) -> None:
        """Free the counters of a rollout that has ended."""
        self.reports.analyzers.pop((rollout.id, rollout.canary), None)
        self.connections.totals.pop((rollout.id, rollout.canary), None)
        for result in self.check_results.results(rollout):
            self.check_results.discard(rollout, result.name)

    def _build_metrics(self, rollout: Rollout, analyzer: RequestAnalyzer | None) -> RolloutMetrics:
        results = {result.name: result for result in _iter_placeholder_results(rollout)}
        results |= {result.name: result for result in self.check_results.results(rollout)}
        connection_counts = self.connections.totals.get((rollout.id, rollout.canary))
        if analyzer is None:
            sides = (
                [] if connection_counts is None else _build_connection_metrics(connection_counts)
            )
            return RolloutMetrics(sides, [*map(_to_api_check, results.values())])
        connection_check = None if rollout.analysis is None else rollout.analysis.connections
        connection_result = results.get(CONNECTIONS_CHECK)
        if (
            connection_result
            and connection_result.state is CheckState.PENDING
            and connection_check
            and not connection_check.is_required
        ):
            del results[CONNECTIONS_CHECK]  # gateways reuse connections, so there are few to count
        return RolloutMetrics(
            _build_request_metrics(analyzer),
            [*map(_to_api_check, [*analyzer.results(), *results.values()])],
        )


def get_rollout_metrics(
    view: View, rollout: Rollout, collector: RolloutCollector | None
) -> RolloutMetrics:
    """Return a rollout's stored final metrics, or else its live metrics.

    `collector` is None on a follower, which has no live metrics.
    """
    result = find_result(rollout)
    if result is not None and (result.Sides or result.Checks):
        return RolloutMetrics(result.Sides, result.Checks)
    return RolloutMetrics([], []) if collector is None else collector.measure(view, rollout)


def _iter_placeholder_results(rollout: Rollout) -> Iterator[CheckResult]:
    """Yield a placeholder result for each configured check, shown until this leader runs it."""
    analysis = rollout.analysis
    if analysis is None:
        return
    names = sorted(result_names(rollout))
    if needs_smoke_test(rollout):
        names.append("smoke")
    elif analysis.smoke:
        yield build_smoke_result(analysis.smoke, Verdict())
    for name in names:
        yield CheckResult(name=name, state=CheckState.PENDING, message="has not run yet")


def _build_request_metrics(analyzer: RequestAnalyzer) -> list[RolloutSide]:
    """Return the HTTP request metrics of the stable and the canary tasks."""
    total = analyzer.counter.total
    step_counts = analyzer.counter.periods[current_period(analyzer.rollout)]
    stable_share, canary_share = _compute_percentages(
        step_counts.stable.requests, step_counts.canary.requests
    )
    target_share = analyzer.rollout.share
    return [
        _build_side_metrics(
            Side.STABLE, _PERCENT - target_share, stable_share, total.stable, total.matched_stable
        ),
        _build_side_metrics(
            Side.CANARY, target_share, canary_share, total.canary, total.matched_canary
        ),
    ]


def _build_side_metrics(
    side: Side,
    target_share: int,
    measured_share: float | None,
    weighted_count: RequestCount,
    matched_count: RequestCount,
) -> RolloutSide:
    count = weighted_count + matched_count
    return RolloutSide(
        Side=side.value,
        WantedShare=target_share,
        MeasuredShare=measured_share,
        Requests=count.requests,
        ChosenRequests=matched_count.requests,
        Errors=count.errors,
        P50Ms=quantile_ms(count, 0.5),
        P99Ms=quantile_ms(count, 0.99),
    )


def _build_connection_metrics(counts: ConnectionTotals) -> list[RolloutSide]:
    """Return the TCP connection metrics of the stable and the canary tasks."""
    stable_share, canary_share = _compute_percentages(counts.step_stable, counts.step_canary)
    return [
        RolloutSide(
            Side=side.value,
            WantedShare=target_share,
            MeasuredShare=measured_share,
            Connections=count.begun,
            Errors=count.failed,
        )
        for side, target_share, measured_share, count in (
            (Side.STABLE, _PERCENT - counts.share, stable_share, counts.stable),
            (Side.CANARY, counts.share, canary_share, counts.canary),
        )
    ]


def _compute_percentages(stable: int, canary: int) -> tuple[float | None, float | None]:
    """Return the stable and the canary percentage of the traffic; both None without traffic."""
    total = stable + canary
    if not total:
        return None, None
    return round(_PERCENT * stable / total, 2), round(_PERCENT * canary / total, 2)


def _to_api_check(result: CheckResult) -> RolloutCheck:
    return RolloutCheck(
        Name=result.name,
        State=result.state.value,
        Message=result.message,
        Values={name: float(value) for name, value in result.values.items()},
    )
