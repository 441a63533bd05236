"""Prometheus gauges of each service's latest rollout.

Only the leader has the traffic statistics of a rollout in progress. The label `side` is "stable"
or "canary", and a share is the part of the service's traffic that a side receives.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from datetime import datetime
from typing import Final

from manager.reporting.metrics import Gauge
from manager.rollouts.analysis.core.results import CheckState
from manager.rollouts.collector import RolloutCollector, RolloutMetrics, get_rollout_metrics
from manager.state.core.query import View
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.queries.rollouts import is_halted
from skep.api.types.deploys.rollouts import RolloutSide

_Sample = tuple[str, tuple[str, ...], float | None]
"""A gauge's name, its label values, and its value, which is None if unknown."""

# Maps each gauge's name to its help text and label names.
ROLLOUT_GAUGES: Final[dict[str, tuple[str, tuple[str, ...]]]] = {
    "state": ("1 for the current state of the latest rollout, 0 for the others.", ("state",)),
    "halted": ("1 if a failure or missing data has paused the rollout.", ()),
    "step": ("The rollout's current step, counting from 1.", ()),
    "wanted_share_ratio": ("Target fraction of traffic for stable or canary tasks.", ("side",)),
    "measured_share_ratio": ("Fraction of traffic actually received in this step.", ("side",)),
    "requests": ("Requests to the stable or canary tasks during the rollout.", ("side",)),
    "connections": ("Connections to the tasks, for a service without an HTTP port.", ("side",)),
    "errors": ("Failed requests or connections to the stable or canary tasks.", ("side",)),
    "latency_seconds": ("Time until the tasks send response headers.", ("side", "quantile")),
    "check_state": ("1 for the current state of a check, 0 for the others.", ("check", "state")),
    "check_value": ("The latest values of a check.", ("check", "value")),
    "outcomes": ("Rollouts in the service's history, by outcome.", ("outcome",)),
    "end_timestamp_seconds": ("When the last rollout with this outcome ended.", ("outcome",)),
}


def build_rollout_gauges(view: View, collector: RolloutCollector | None) -> list[Gauge]:
    """Return the gauges that have values."""
    samples_by_gauge = defaultdict(list)
    for rollout in view.rollouts:
        service = view.services.get(rollout.id)
        if service is None or service.is_removed:
            continue
        metrics = get_rollout_metrics(view, rollout, collector)
        for name, labels, value in _collect_samples(rollout, metrics):
            if value is not None:
                sample = (service.spec.Name, *labels), round(float(value), 6)
                samples_by_gauge[name].append(sample)
    return [
        Gauge(f"skep_rollout_{name}", help_text, samples_by_gauge[name], ("service", *labels))
        for name, (help_text, labels) in ROLLOUT_GAUGES.items()
        if name in samples_by_gauge
    ]


def _collect_samples(rollout: Rollout, metrics: RolloutMetrics) -> Iterator[_Sample]:
    yield from (("state", (state,), state is rollout.state) for state in RolloutState)
    yield "halted", (), is_halted(rollout)
    yield "step", (), rollout.step + 1
    if not metrics.sides and not rollout.is_finished:
        yield "wanted_share_ratio", ("stable",), (100 - rollout.share) / 100
        yield "wanted_share_ratio", ("canary",), rollout.share / 100
    for side in metrics.sides:
        yield from _collect_side_samples(side)
    for check in metrics.checks:
        yield from (
            ("check_state", (check.Name, state), state == check.State) for state in CheckState
        )
        for name, value in check.Values.items():
            yield "check_value", (check.Name, name), value
    for outcome in (RolloutState.COMPLETED, RolloutState.ABORTED):
        end_times = [result.EndedAt for result in rollout.history if result.State == outcome]
        yield "outcomes", (outcome,), len(end_times)
        if end_times:
            ended_at = datetime.fromisoformat(end_times[-1])
            yield "end_timestamp_seconds", (outcome,), ended_at.timestamp()


def _collect_side_samples(side: RolloutSide) -> Iterator[_Sample]:
    labels = (side.Side,)
    yield "wanted_share_ratio", labels, side.WantedShare / 100
    yield "requests", labels, side.Requests
    yield "connections", labels, side.Connections
    yield "errors", labels, side.Errors
    if side.MeasuredShare is not None:
        yield "measured_share_ratio", labels, side.MeasuredShare / 100
    for quantile, latency_ms in (("0.5", side.P50Ms), ("0.99", side.P99Ms)):
        if latency_ms is not None:
            yield "latency_seconds", (*labels, quantile), latency_ms / 1000
