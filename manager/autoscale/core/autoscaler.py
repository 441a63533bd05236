"""Choose a service's replica count from its metric readings, and report the decision as an event.

    readings ─► the largest ─► fallback ─► bounds ─► stabilisation ─► limit ─► count
                recommendation                       windows          on growth

Source:  the algorithm of Kubernetes' Horizontal Pod Autoscaler. docs/decisions/0032 lists the
         differences.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import ceil
from typing import Final

from msgspec import Struct

from manager.autoscale.core.reading import Reading, recommend
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.objects.service import Service
from skep.api.labels.autoscale import AutoscalePolicy
from skep.api.labels.table.autoscale import AUTOSCALE_MAX, AUTOSCALE_PAUSED
from skep.api.types.cluster.autoscale import Metric, MetricStatus, format_load

FALLBACK_AFTER_S: Final = 15.0
MAX_GROWTH_FACTOR: Final = 10
GROWTH_PERIOD_S: Final = 15.0


class Evaluation(Struct, frozen=True, kw_only=True):
    """The result of one evaluation: a service's desired replica count.

    reason:   why the count changes, if it does.
    message, problem:  as in `AutoscalerStatus`.
    """

    replicas: int
    metrics: list[MetricStatus]
    reason: str = ""
    message: str = ""
    problem: str = ""


class _RecentCounts:
    """A sliding window of replica counts, with the time at which each was last seen."""

    def __init__(self) -> None:
        self._seen_s: dict[int, float] = {}

    def add(self, count: int, now_s: float, retention_s: float) -> None:
        self._seen_s = {**self.since(now_s - retention_s), count: now_s}

    def since(self, start_s: float) -> dict[int, float]:
        return {count: seen_s for count, seen_s in self._seen_s.items() if seen_s >= start_s}


class Autoscaler:
    """Chooses one service's replica count. Its in-memory history is lost on a leader change."""

    def __init__(self) -> None:
        self._last_desired: int | None = None
        self._recommendations = _RecentCounts()
        self._counts = _RecentCounts()
        self._failing_since_s: dict[Metric, float] = {}

    def evaluate(
        self,
        policy: AutoscalePolicy,
        replicas: int,
        readings: Sequence[Reading],
        now_s: float,
        *,
        is_in_rollout: bool = False,
    ) -> Evaluation:
        """Compute the desired replica count from the current one. Call it every few seconds.

        The count that the load requires (`needed`) is first clamped to the policy's bounds
        (`wanted`), and then limited by the stabilization windows and the growth limit (`allowed`).
        """
        retention_s = max(policy.up_window_s, policy.down_window_s)
        if replicas != self._last_desired or policy.is_paused:
            # Hold a count set by a user or a previous leader for one stabilization window.
            self._recommendations.add(replicas, now_s, retention_s)
        self._counts.add(replicas, now_s, GROWTH_PERIOD_S)
        self._last_desired = replicas
        metrics = [_to_status(reading, replicas, policy) for reading in readings]
        errors = self._describe_persistent_errors(readings, now_s)
        if policy.is_paused:
            message = f"paused by the label {AUTOSCALE_PAUSED}"
            return Evaluation(replicas=replicas, metrics=metrics, message=message, problem=errors)
        needed, reason = _select_largest(metrics)
        if errors and policy.fallback > max(needed, replicas):
            needed, reason = policy.fallback, f"fallback, because {errors}"
        if is_in_rollout and not needed:
            needed, reason = 1, "a rollout needs a task"
        wanted = policy.clamp(needed)
        # One failed query must not restart the window, or a flaky server would block scaling down.
        if errors or wanted > replicas or not self._failing_since_s:
            self._recommendations.add(wanted, now_s, retention_s)
        allowed, message = self._stabilize(policy, replicas, wanted, now_s)
        self._last_desired = policy.clamp(allowed)
        problems = [errors and f"cannot scale down, because {errors}"]
        if needed > policy.max_replicas == self._last_desired:
            problems.append(
                f"the load needs {needed} replicas, but {AUTOSCALE_MAX} is {self._last_desired}"
            )
        return Evaluation(
            replicas=self._last_desired,
            metrics=metrics,
            reason=reason,
            message=message,
            problem="; ".join(filter(None, problems)),
        )

    def _describe_persistent_errors(self, readings: Sequence[Reading], now_s: float) -> str:
        """Describe the metrics that have been unreadable for `FALLBACK_AFTER_S`; "" for none."""
        failing = [reading for reading in readings if reading.error]
        self._failing_since_s = {
            reading.metric: self._failing_since_s.get(reading.metric, now_s) for reading in failing
        }
        return "; ".join(
            f"the metric {reading.metric} cannot be read: {reading.error}"
            for reading in failing
            if now_s - self._failing_since_s[reading.metric] >= FALLBACK_AFTER_S
        )

    def _stabilize(
        self, policy: AutoscalePolicy, replicas: int, wanted: int, now_s: float
    ) -> tuple[int, str]:
        """Apply the stabilization windows; return the allowed count and the reason for a delay."""
        if wanted == replicas:
            return replicas, ""
        is_up = wanted > replicas
        window_s = policy.up_window_s if is_up else policy.down_window_s
        recent = self._recommendations.since(now_s - window_s)
        if is_up:
            # Scale from zero immediately, because the first requests are waiting.
            allowed = max(min(recent), replicas, 1)
            limit = MAX_GROWTH_FACTOR * max(min(self._counts.since(now_s - GROWTH_PERIOD_S)), 1)
            if limit < allowed:
                rule = (
                    f"a service grows at most {MAX_GROWTH_FACTOR} times in {GROWTH_PERIOD_S:.0f} s"
                )
                return max(limit, replicas), f"the load needs {wanted} replicas, but {rule}"
        else:
            allowed = min(max(recent, default=replicas), replicas)
        if allowed == wanted:
            return allowed, ""
        blocking_times_s = [
            seen_s
            for count, seen_s in recent.items()
            if (count <= allowed if is_up else count >= allowed)
        ]
        remaining_s = ceil(max(blocking_times_s, default=now_s) + window_s - now_s)
        window = "up-window" if is_up else "down-window"
        return allowed, f"the load needs {wanted} replicas; the {window} ends in {remaining_s} s"


def to_scaling_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a service's new scaling decision; None for any other change."""
    service, old = event.object, event.old
    if not isinstance(service, Service) or old is None:
        return None
    if service.scaling_decisions[-1:] == old.scaling_decisions[-1:]:
        return None
    decision = service.scaling_decisions[-1]
    attributes = {
        "name": service.spec.Name,
        "replicas.old": str(decision.From),
        "replicas.new": str(decision.To),
        "reason": decision.Reason,
    }
    for metric in decision.Metrics:
        if metric.Total is not None:
            attributes[f"{metric.Name}.total"] = f"{metric.Total:.12g}"
        attributes[f"{metric.Name}.target"] = f"{metric.Target:.12g}"
    return ObjectEvent("service", "autoscale", service.id, attributes)


def _to_status(reading: Reading, replicas: int, policy: AutoscalePolicy) -> MetricStatus:
    return MetricStatus(
        Name=reading.metric,
        Total=None if reading.total is None else round(reading.total, 4),
        Target=float(f"{reading.target:.12g}"),
        Replicas=recommend(reading, replicas, policy.tolerance),
        Note=reading.note,
        Error=reading.error,
    )


def _select_largest(metrics: Sequence[MetricStatus]) -> tuple[int, str]:
    """Return the largest recommendation, and a description of its reading."""

    def get_count(metric: MetricStatus) -> int:
        # Even an idle task uses CPU and memory, which must not keep a service from reaching zero.
        is_resource = metric.Name in (Metric.CPU, Metric.MEMORY)
        is_idle = is_resource and metric.Replicas == 1 and metric.Total is not None
        return 0 if is_idle else metric.Replicas

    metric = max(metrics, key=lambda metric: (get_count(metric), metric.Total is not None))
    total, target = (format_load(metric.Name, load) for load in (metric.Total, metric.Target))
    note = f" ({metric.Note})" if metric.Note else ""
    return get_count(metric), f"{metric.Name}: {total} in all, target {target} per task{note}"
