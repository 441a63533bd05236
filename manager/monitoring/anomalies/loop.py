"""Feed new request counts to the services' judges, and publish their verdicts."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import Final

from manager.loops.controller import isolate
from manager.monitoring.anomalies.core.attribution import (
    Attribution,
    TaskHits,
    attribute_hits,
    is_planned_stop,
    is_replaced,
    is_restart,
)
from manager.monitoring.anomalies.core.bursts import CALM_S, Burst
from manager.monitoring.anomalies.core.judge import (
    ErrorJudge,
    LatencyJudge,
    Past,
    ServiceJudge,
    estimate_relapse_s,
)
from manager.monitoring.anomalies.core.messages import describe_errors, describe_latency
from manager.reporting.history import COARSE_STEP_S, FINE_STEP_S, sum_counters
from manager.reporting.traffic_series import build_count, list_counters
from manager.reporting.traffic_store import STEP_S, TrafficStore
from manager.reporting.traffic_verdicts import (
    ERROR_RATE,
    SLOW_RESPONSES,
    TrafficProblem,
    TrafficVerdicts,
)
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.networking.gateway import RequestCount, StatusClass
from skep.process.clock import Clock, wait_for_poll
from skep.process.time_slice import TimeSlice, iter_batches
from skep.process.times import SECOND_NS

_INTERVAL_S: Final = 1.0
_WARM_UP_ROUNDS: Final = 15
_RECENT_S: Final = 120.0
_ROUNDS_PER_PRUNE: Final = 60
_ATTRIBUTION_WINDOW_S: Final = 60.0
# Attribution visits all tasks of a service, so it is repeated less often for a large one.
_ATTRIBUTION_INTERVAL_S: Final = 10.0
_ATTRIBUTED_TASKS_PER_S: Final = 200


@dataclass(slots=True)
class _Suspicion:
    """The details of a burst that is a problem, or is about to become one.

    replaced_s:  since when all affected tasks are replaced; None while one of them is not.
    """

    burst: Burst
    started_s: float
    started_ns: int
    attribution: Attribution = field(default_factory=Attribution)
    next_attribution_s: float = -inf
    has_errors_below_500: bool = False
    replaced_s: float | None = None

    def to_store_ns(self, time_s: float) -> int:
        """Convert a time of the burst to the store's clock."""
        return self.started_ns + int((time_s - self.started_s) * SECOND_NS)


@dataclass(slots=True)
class _JudgedService:
    """A service's judge, the packed total that it has seen, and its suspicions by reason.

    late_errors: errors that were reported after their requests, and wait for the next requests.
    """

    judge: ServiceJudge
    total: int = 0
    late_errors: int = 0
    is_known: tuple[bool, bool] = (False, False)
    suspicions: dict[str, _Suspicion] = field(default_factory=dict)

    def take_increase(self, total: int) -> RequestCount:
        """Return the requests since the previous total, with at most one error for each."""
        requests, errors, *others = list_counters(max(total - self.total, 0))
        errors += self.late_errors
        count = build_count([requests, errors, *others])
        self.total, self.late_errors = total, errors - count.errors
        return count


class AnomalyLoop:
    """Maintains the leader's `TrafficVerdicts` for one Raft term."""

    def __init__(
        self, store: ReplicatedStore, clock: Clock, traffic: TrafficStore, verdicts: TrafficVerdicts
    ) -> None:
        self._store = store
        self._clock = clock
        self._traffic = traffic
        self._verdicts = verdicts
        self._services: dict[str, _JudgedService] = {}

    async def run(self) -> None:
        """Judge the services every second, until cancelled."""
        self._verdicts.is_warming_up = self._has_recent_requests()
        try:
            for _ in range(_WARM_UP_ROUNDS):
                await wait_for_poll(self._clock, _INTERVAL_S)
                await self.judge_services()
        finally:
            self._verdicts.is_warming_up = False
        while True:
            for _ in range(_ROUNDS_PER_PRUNE):
                await wait_for_poll(self._clock, _INTERVAL_S)
                await self.judge_services()
            self.prune()

    async def judge_services(self) -> None:
        """Judge the services that have new requests, or a burst in progress."""
        now_s, now_ns, time_slice = self._clock.now_s(), self._store.now_ns(), TimeSlice()
        for service_id, total in self._traffic.list_timely_totals():
            if (service := self._services.get(service_id)) is None:
                judge = ServiceJudge(self._read_past(service_id), now_s)
                service = self._services[service_id] = _JudgedService(judge)
            judge = service.judge
            if total != service.total:
                judge.add(count := service.take_increase(total), now_s)
                self._verdicts.last_request_ns[service_id] = now_ns
                if count.errors:
                    self._verdicts.last_error_ns[service_id] = now_ns
            is_known = judge.errors.detector.is_known, judge.latency.detector.is_known
            if judge.is_busy or is_known != service.is_known:
                service.is_known = is_known
                with isolate("service", service_id):
                    await self._decide(service_id, service, now_s)
            if time_slice.is_over():
                await time_slice.yield_if_over()

    def prune(self) -> None:
        """Forget removed services."""
        services = self._store.view().services
        for service_id in [id_ for id_ in self._services if id_ not in services]:
            del self._services[service_id]
            self._verdicts.last_request_ns.pop(service_id, None)
            self._verdicts.last_error_ns.pop(service_id, None)
            self._verdicts.error_bursts.pop(service_id, None)
            self._verdicts.put(service_id, (), frozenset())

    def _has_recent_requests(self) -> bool:
        since_s = self._clock.now_ns() / SECOND_NS - _RECENT_S
        steps = [s for s in self._traffic.history.list_steps(FINE_STEP_S) if s.start_s >= since_s]
        return any(
            sum_counters(steps, service.id) for service in self._store.view().services.scan()
        )

    def _read_past(self, service_id: str) -> Past:
        """Return a service's steps from before this term, at the finest resolution that is kept."""
        history, epoch_s = self._traffic.history, self._traffic.epoch_s
        fine = history.list_steps(FINE_STEP_S)
        fine_start_s = fine[0].start_s if fine else inf
        coarse = [step for step in history.list_steps(COARSE_STEP_S) if step.start_s < fine_start_s]
        return [
            (step.start_s + step.step_s - epoch_s, build_count(counters))
            for step in (*coarse, *fine)
            if (counters := sum_counters([step], service_id))
        ]

    async def _decide(self, service_id: str, service: _JudgedService, now_s: float) -> None:
        judges: dict[str, ErrorJudge | LatencyJudge] = {
            ERROR_RATE: service.judge.errors,
            SLOW_RESPONSES: service.judge.latency,
        }
        for reason, judge in judges.items():
            if (burst := judge.detector.burst) is not None and judge.detector.is_suspect:
                suspicion = service.suspicions.get(reason)
                if suspicion is None or suspicion.burst is not burst:
                    started_s = service.judge.estimate_start_s(judge, burst)
                    age_ns = int((self._clock.now_s() - started_s) * SECOND_NS)
                    suspicion = _Suspicion(burst, started_s, self._store.now_ns() - age_ns)
                    service.suspicions[reason] = suspicion
                if now_s >= suspicion.next_attribution_s:
                    await self._attribute(service_id, judge, suspicion, now_s)
                view, ids = self._store.view(), suspicion.attribution.affected_ids
                if not (ids and all(is_replaced(view, service_id, id_) for id_ in ids)):
                    suspicion.replaced_s = None
                elif suspicion.replaced_s is None:
                    suspicion.replaced_s = now_s
        service.judge.decide(now_s)
        problems = [
            _describe(judge, service.suspicions[reason], now_s)
            for reason, judge in judges.items()
            if judge.detector.problem is not None
        ]
        known = frozenset(reason for reason, judge in judges.items() if judge.detector.is_known)
        self._verdicts.put(service_id, problems, known)
        self._verdicts.error_bursts.pop(service_id, None)
        if service.judge.latency.is_hanging or service.judge.errors.detector.is_pending:
            reason = SLOW_RESPONSES if service.judge.latency.is_hanging else ERROR_RATE
            errors = _describe(judges[reason], service.suspicions[reason], now_s)
            self._verdicts.error_bursts[service_id] = errors

    async def _attribute(
        self, service_id: str, judge: ErrorJudge | LatencyJudge, suspicion: _Suspicion, now_s: float
    ) -> None:
        burst, rows = suspicion.burst, []
        since_s = max(burst.start_s, now_s - _ATTRIBUTION_WINDOW_S) // STEP_S * STEP_S
        async for task_ids in iter_batches(self._store.view().tasks.list_ids(service=service_id)):
            for task in filter(None, map(self._store.view().tasks.get, task_ids)):
                count = self._traffic.sum_task(task.id, since_s)
                rows.append(TaskHits(task, *judge.count_hits(count)))
                if count.errors > count.count_status(StatusClass.SERVER_ERROR):
                    suspicion.has_errors_below_500 = True
        attribution = attribute_hits(self._store.view(), rows)
        if attribution.task_id:  # a quiet service may have had no request in the window
            suspicion.attribution = attribution
        interval_s = _ATTRIBUTION_INTERVAL_S
        if burst.reported_s is None:
            burst.is_restart = is_restart(rows, burst.hits, suspicion.started_ns)
            burst.is_restart |= is_planned_stop(
                self._store.view(), service_id, suspicion.started_ns
            )
            interval_s = _INTERVAL_S if now_s - burst.last_s < interval_s else interval_s
        else:
            task_id = suspicion.attribution.task_id
            burst.is_replaced = is_replaced(self._store.view(), service_id, task_id)
            # A problem that a deploy has fixed did not end by itself, and is no usual burst.
            has_stopped_task = any(row.task.ended_ns > suspicion.started_ns for row in rows)
            burst.is_restart |= has_stopped_task or burst.is_replaced
        suspicion.next_attribution_s = now_s + max(interval_s, len(rows) / _ATTRIBUTED_TASKS_PER_S)


def _describe(
    judge: ErrorJudge | LatencyJudge, suspicion: _Suspicion, now_s: float
) -> TrafficProblem:
    relapsed_s = estimate_relapse_s(suspicion.burst)
    since_s = suspicion.started_s if relapsed_s is None else relapsed_s
    details = since_s, suspicion.attribution.outlier, now_s
    if isinstance(judge, ErrorJudge):
        reason, level, slow_ms = ERROR_RATE, Level.ERROR, 0
        message = describe_errors(suspicion.burst, judge.baseline, *details)
    else:
        reason, slow_ms = SLOW_RESPONSES, judge.baseline.slow_ms
        level = Level.ERROR if judge.is_hanging else Level.WARNING
        message = describe_latency(suspicion.burst, judge.baseline, judge.abandoned, *details)
    recovered_s, replaced_s = suspicion.burst.recovered_s, suspicion.replaced_s
    return TrafficProblem(
        reason=reason,
        level=level,
        started_ns=suspicion.started_ns,
        last_ns=suspicion.to_store_ns(suspicion.burst.last_s),
        recovered_ns=0 if recovered_s is None else suspicion.to_store_ns(recovered_s),
        relapsed_ns=0 if relapsed_s is None else suspicion.to_store_ns(relapsed_s),
        message=message,
        task_id=suspicion.attribution.task_id,
        slow_ms=slow_ms,
        has_errors_below_500=suspicion.has_errors_below_500,
        # The gateways report a task's last requests after its stop.
        is_undone=replaced_s is not None and suspicion.burst.last_s <= replaced_s + CALM_S,
    )
