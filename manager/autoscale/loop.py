"""The leader's loop that measures autoscaled services, and stores their new counts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Final

import structlog

from manager.autoscale.core.autoscaler import Autoscaler, Evaluation
from manager.autoscale.core.count import can_store_decisions, with_decision
from manager.autoscale.core.reading import Reading
from manager.autoscale.core.request_rates import GatewayNodes, RequestMeter, find_gateways
from manager.autoscale.core.resources import (
    build_resource_reading,
    collect_usage,
    iter_task_targets,
)
from manager.autoscale.queries import QueryPoller
from manager.loops.controller import NEVER, isolate, run_controller
from manager.orchestrator.core.replicated import get_replicas
from manager.outbound.metrics_provider import MetricsProvider
from manager.reporting.stats_store import StatsStore
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import SERVICES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.service import Service
from manager.state.queries.rollouts import active_rollout
from manager.state.replicated_store import ReplicatedStore
from skep.api.labels.autoscale import AutoscalePolicy, get_policy
from skep.api.labels.table.autoscale import AUTOSCALE_MAX
from skep.api.types.cluster.autoscale import ScalingDecision
from skep.api.types.networking.gateway import GatewayReport
from skep.process.clock import Clock
from skep.process.times import to_api_time

log = structlog.get_logger(__name__)

PERIOD_S: Final = 2.0
# While a service is at zero, a request may be waiting for its first task.
_WAKE_POLL_S: Final = 0.25


@dataclass(slots=True)
class _ServiceState:
    policy: AutoscalePolicy
    requests: RequestMeter | None = None
    autoscaler: Autoscaler = field(default_factory=Autoscaler)
    evaluation: Evaluation | None = None

    @property
    def waits_for_request(self) -> bool:
        is_at_zero = self.evaluation is not None and not self.evaluation.replicas
        return is_at_zero and self.policy.wakes_on_request


class AutoscaleLoop:
    """Evaluates each autoscaled service every `PERIOD_S`. It is idle if there are none."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        stats: StatsStore,
        reports: GatewayReports,
        metrics_provider: MetricsProvider,
    ) -> None:
        self._store = store
        self._clock = clock
        self._stats = stats
        self._reports = reports
        self._queries = QueryPoller(store, clock, metrics_provider)
        self._services: dict[str, _ServiceState] = {}
        self._due_s = 0.0
        reports.on_requests = self._count_requests

    async def run(self) -> None:
        """Scale services until cancelled."""
        try:
            await run_controller(self, self._store, self._clock, WatchFilter(SERVICES))
        finally:
            await self._queries.stop()

    @property
    def evaluations(self) -> dict[str, Evaluation]:
        """The latest evaluation of each service, by id."""
        return {id_: state.evaluation for id_, state in self._services.items() if state.evaluation}

    def resync(self, view: View) -> None:
        """Read all policies."""
        autoscaled = (service.id for service in view.services.by(label=AUTOSCALE_MAX.name))
        for service_id in [*self._services, *autoscaled]:
            self._update_policy(view, service_id)

    def on_event(self, event: StoreEvent) -> None:
        """Read the policy of a changed service."""
        self._update_policy(self._store.view(), event.object.id)

    async def reconcile(self) -> float:
        """Evaluate the services that are due; return the seconds until the next evaluation."""
        if not self._services:
            return NEVER
        is_due = self._clock.now_s() >= self._due_s
        if is_due:
            self._due_s = self._clock.now_s() + PERIOD_S
        view = self._store.view()
        get_gateways = cache(partial(find_gateways, view, self._reports.latest))
        changes: list[Callable[[Transaction], None]] = []
        for service_id, state in self._services.items():
            meter = state.requests if state.waits_for_request else None
            if is_due or (meter is not None and meter.may_have_requests()):
                with isolate("service", service_id):
                    changes += self._evaluate(view, service_id, state, get_gateways)
                await asyncio.sleep(0)
        if changes:
            await self._store.batch(changes)
        delay_s = self._due_s - self._clock.now_s()
        is_waiting = any(state.waits_for_request for state in self._services.values())
        return min(delay_s, _WAKE_POLL_S) if is_waiting else delay_s

    def _update_policy(self, view: View, service_id: str) -> None:
        service = view.services.get(service_id)
        policy = None if service is None or service.is_removed else get_policy(service.spec)
        self._queries.set_policy(service_id, policy)
        if policy is None:
            self._services.pop(service_id, None)
            return
        state = self._services.setdefault(service_id, _ServiceState(policy))
        state.policy = policy
        if not policy.requests_per_s:
            state.requests = None
        elif state.requests is None:
            state.requests = RequestMeter(self._clock.now_s())

    def _count_requests(self, node_id: str, report: GatewayReport) -> None:
        for requests in report.requests:
            state = self._services.get(requests.service_id)
            if state is not None and state.requests is not None:
                state.requests.add(node_id, report.instance, requests, self._clock.now_s())

    def _evaluate(
        self,
        view: View,
        service_id: str,
        state: _ServiceState,
        get_gateways: Callable[[], GatewayNodes],
    ) -> Iterator[Callable[[Transaction], None]]:
        """Evaluate a service, and yield a store update if its replica count must change."""
        service = view.services.get(service_id)
        if service is None or not can_store_decisions(view):
            return
        policy, replicas = state.policy, get_replicas(service.spec)
        is_in_rollout = active_rollout(view, service_id) is not None
        readings = [*self._read_metrics(view, service, state, get_gateways)]
        previous = state.evaluation
        state.evaluation = result = state.autoscaler.evaluate(
            policy, replicas, readings, self._clock.now_s(), is_in_rollout=is_in_rollout
        )
        if result.problem and not (previous and previous.problem):
            log.warning("autoscale.problem", service_id=service_id, problem=result.problem)
        if result.replicas != replicas:
            log.info(
                "autoscale.decided",
                service_id=service_id,
                replicas=result.replicas,
                reason=result.reason,
            )
            yield partial(_store_decision, evaluated=service, evaluation=result)

    def _read_metrics(
        self,
        view: View,
        service: Service,
        state: _ServiceState,
        get_gateways: Callable[[], GatewayNodes],
    ) -> Iterator[Reading]:
        policy, now_s = state.policy, self._clock.now_s()
        if state.requests is not None:
            yield state.requests.read(policy.requests_per_s, get_gateways(), now_s)
        if policy.query:
            yield self._queries.read(service.id)
        if targets := [*iter_task_targets(policy, service.spec.TaskTemplate)]:
            now_ns = self._store.now_ns()
            usage = collect_usage(view, service, self._stats, policy.warm_up_s, now_s, now_ns)
            yield from (
                build_resource_reading(usage, t, get_replicas(service.spec)) for t in targets
            )


def _store_decision(tx: Transaction, evaluated: Service, evaluation: Evaluation) -> None:
    """Store a new count, unless a user has changed the service since it was evaluated."""
    service = tx.services.get(evaluated.id)
    if service is None or service.is_removed or service.spec != evaluated.spec:
        return
    decision = ScalingDecision(
        Time=to_api_time(tx.now_ns),
        From=get_replicas(service.spec),
        To=evaluation.replicas,
        Reason=evaluation.reason,
        Metrics=evaluation.metrics,
    )
    tx.services.update(with_decision(service, decision))
