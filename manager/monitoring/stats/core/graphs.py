"""Render the history of nodes and services from the closed steps, in at most 289 points."""

from __future__ import annotations

from manager.monitoring.stats.core.render import StatsView, render_usage_history
from manager.reporting.history import (
    COARSE_STEP_S,
    FINE_STEP_S,
    RETENTION_BY_STEP_S,
    HistoryStep,
    UsageKind,
    average_usage,
    sum_counters,
)
from manager.reporting.traffic_series import build_count
from manager.rollouts.analysis.core.histogram import quantile_ms
from manager.state.objects.service import Service
from skep.api.types.monitoring.cluster_stats import UsageHistory
from skep.api.types.monitoring.traffic import TrafficHistory
from skep.process.times import SECOND_NS, to_api_time


class Graphs:
    """The steps of the last `duration_s` seconds. Its times are in seconds since the epoch."""

    def __init__(self, view: StatsView, duration_s: int) -> None:
        self._stats = view.stats
        self._shift_s = view.stats.get_clock_shift_s(view.now_s, view.now_ns)
        is_fine = duration_s <= RETENTION_BY_STEP_S[FINE_STEP_S]
        self._step_s = step_s = FINE_STEP_S if is_fine else COARSE_STEP_S
        now_s = view.now_ns // SECOND_NS
        self._starts = range((now_s - duration_s) // step_s * step_s, now_s + 1, step_s)
        self._start = to_api_time(self._starts[0] * SECOND_NS)
        self._sources = [self._list_sources(start_s) for start_s in self._starts]

    def render_usage(self, kind: UsageKind, object_id: str) -> UsageHistory:
        """Return the usage of a node or service. Open fine steps come from the leader's samples."""
        points = [average_usage(steps, kind, object_id) for steps in self._sources]
        if self._step_s == FINE_STEP_S:
            table = self._stats.nodes if kind == "nodes" else self._stats.services
            points = [
                point or table.get_mean(object_id, (start_s - self._shift_s) // FINE_STEP_S)
                for point, start_s in zip(points, self._starts, strict=True)
            ]
        return render_usage_history(self._start, self._step_s, points)

    def render_traffic(self, service: Service) -> TrafficHistory:
        """Return a service's traffic. An open step is null, since some reports are missing."""
        history = TrafficHistory(
            Start=self._start,
            StepSeconds=self._step_s,
            RequestsPerSecond=[],
            ErrorsPerSecond=[],
            LatencyP50Ms=[],
            LatencyP95Ms=[],
        )
        created_s = service.meta.created_ns / SECOND_NS
        for start_s, steps in zip(self._starts, self._sources, strict=True):
            count = build_count(sum_counters(steps, service.id))
            has_existed = count.requests or created_s < start_s + self._step_s
            covered_s = sum(step.covered_s for step in steps) if has_existed else 0
            history.RequestsPerSecond.append(_compute_rate(count.requests, covered_s))
            history.ErrorsPerSecond.append(_compute_rate(count.errors, covered_s))
            history.LatencyP50Ms.append(quantile_ms(count, 0.5))
            history.LatencyP95Ms.append(quantile_ms(count, 0.95))
        return history

    def _list_sources(self, start_s: int) -> list[HistoryStep]:
        """Return the step of a point, or else its fine steps, if these are not folded yet."""
        history = self._stats.history
        if (step := history.get((self._step_s, start_s))) is not None:
            return [step]
        fine_starts = range(start_s, start_s + self._step_s, FINE_STEP_S)
        return [step for time_s in fine_starts if (step := history.get((FINE_STEP_S, time_s)))]


def render_history_start(view: StatsView) -> str:
    """Return the time of the oldest samples of nodes and services."""
    term_start_s = round(view.now_ns / SECOND_NS + view.stats.started_s - view.now_s)
    starts = (step.start_s + step.step_s - step.covered_s for step in view.stats.history)
    return to_api_time(min([term_start_s, *starts]) * SECOND_NS)


def _compute_rate(count: int, duration_s: int) -> float | None:
    return round(count / duration_s, 3) if duration_s else None
