"""Rollout metrics as users see them: each side's traffic, and each check's result."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NamedTuple

from api.types.gateway import RequestCount, Side
from api.types.rollouts import RolloutCheck, RolloutSide
from manager.core.objects.rollout import Rollout
from manager.core.rollout.connections import CONNECTIONS, ConnectionReports, ConnectionTally
from manager.core.rollout.history import result_of
from manager.core.rollout.machine import Verdict, needs_smoke_test
from manager.core.rollout.outcomes import result_names, smoke_result
from manager.core.rollout.results import CheckResult, CheckResultCache, CheckState
from manager.core.store.query import View
from manager.gateway.core.histogram import quantile_ms
from manager.gateway.core.judge import RequestJudge
from manager.gateway.core.reports import GatewayReports
from manager.gateway.core.split import period_of

_PERCENT: Final = 100


class RolloutMetrics(NamedTuple):
    """The sides and the checks of a rollout; both are empty if they are unknown."""

    sides: list[RolloutSide]
    checks: list[RolloutCheck]


@dataclass(frozen=True, slots=True)
class RolloutMonitor:
    """The rollout metrics that the leader has collected in its term."""

    reports: GatewayReports
    connections: ConnectionReports
    board: CheckResultCache

    def measure(self, view: View, rollout: Rollout) -> RolloutMetrics:
        """Return the current metrics of a rollout, or the last ones if it has just ended."""
        if rollout.is_over:
            return self.measure_ended(rollout)
        return self._build_metrics(rollout, self.reports.judge_of(view, rollout))

    def measure_ended(self, rollout: Rollout) -> RolloutMetrics:
        """Return the last metrics of a rollout; none if it ended before this term."""
        key = rollout.id, rollout.canary
        judge = self.reports.judges.get(key)
        if (
            judge is None
            and key not in self.connections.tallies
            and not self.board.results(rollout)
        ):
            return RolloutMetrics([], [])
        return self._build_metrics(rollout, judge)

    def forget(self, rollout: Rollout) -> None:
        """Release the counts of a rollout that has ended."""
        self.reports.judges.pop((rollout.id, rollout.canary), None)
        self.connections.tallies.pop((rollout.id, rollout.canary), None)
        for result in self.board.results(rollout):
            self.board.discard(rollout, result.name)

    def _build_metrics(self, rollout: Rollout, judge: RequestJudge | None) -> RolloutMetrics:
        results = {result.name: result for result in _placeholder_results(rollout)}
        results |= {result.name: result for result in self.board.results(rollout)}
        tally = self.connections.tallies.get((rollout.id, rollout.canary))
        if judge is None:
            sides = [] if tally is None else _connection_sides(tally)
            return RolloutMetrics(sides, [*map(_to_api, results.values())])
        limit = None if rollout.analysis is None else rollout.analysis.connections
        connections = results.get(CONNECTIONS)
        if (
            connections
            and connections.state is CheckState.PENDING
            and limit
            and not limit.is_required
        ):
            del results[CONNECTIONS]  # gateways keep their connections, so there are few to count
        return RolloutMetrics(
            _request_sides(judge), [*map(_to_api, [*judge.results(), *results.values()])]
        )


def metrics_of(view: View, rollout: Rollout, monitor: RolloutMonitor | None) -> RolloutMetrics:
    """Return a rollout's stored final metrics, or else the leader's; followers have no monitor."""
    result = result_of(rollout)
    if result is not None and (result.Sides or result.Checks):
        return RolloutMetrics(result.Sides, result.Checks)
    return RolloutMetrics([], []) if monitor is None else monitor.measure(view, rollout)


def _placeholder_results(rollout: Rollout) -> Iterator[CheckResult]:
    """Yield a result for each configured check, for the time until this leader has run it."""
    analysis = rollout.analysis
    if analysis is None:
        return
    names = sorted(result_names(rollout))
    if needs_smoke_test(rollout):
        names.append("smoke")
    elif analysis.smoke:
        yield smoke_result(analysis.smoke, Verdict())
    for name in names:
        yield CheckResult(name=name, state=CheckState.PENDING, message="has not run yet")


def _request_sides(judge: RequestJudge) -> list[RolloutSide]:
    total, step = judge.tally.total, judge.tally.periods[period_of(judge.rollout)]
    shares = _measure_shares(step.stable.requests, step.canary.requests)
    target_share = judge.rollout.share
    return [
        _request_side(
            Side.STABLE, _PERCENT - target_share, shares[0], total.stable, total.chosen_stable
        ),
        _request_side(Side.CANARY, target_share, shares[1], total.canary, total.chosen_canary),
    ]


def _request_side(
    side: Side,
    target_share: int,
    measured: float | None,
    shared: RequestCount,
    chosen: RequestCount,
) -> RolloutSide:
    count = shared + chosen
    return RolloutSide(
        Side=side.value,
        WantedShare=target_share,
        MeasuredShare=measured,
        Requests=count.requests,
        ChosenRequests=chosen.requests,
        Errors=count.errors,
        P50Ms=quantile_ms(count, 0.5),
        P99Ms=quantile_ms(count, 0.99),
    )


def _connection_sides(tally: ConnectionTally) -> list[RolloutSide]:
    shares = _measure_shares(tally.step_stable, tally.step_canary)
    return [
        RolloutSide(
            Side=side.value,
            WantedShare=target_share,
            MeasuredShare=measured,
            Connections=count.begun,
            Errors=count.failed,
        )
        for side, target_share, measured, count in (
            (Side.STABLE, _PERCENT - tally.share, shares[0], tally.stable),
            (Side.CANARY, tally.share, shares[1], tally.canary),
        )
    ]


def _measure_shares(stable: int, canary: int) -> tuple[float | None, float | None]:
    total = stable + canary
    if not total:
        return None, None
    return round(_PERCENT * stable / total, 2), round(_PERCENT * canary / total, 2)


def _to_api(result: CheckResult) -> RolloutCheck:
    return RolloutCheck(
        Name=result.name,
        State=result.state.value,
        Message=result.message,
        Values={name: float(value) for name, value in result.values.items()},
    )
