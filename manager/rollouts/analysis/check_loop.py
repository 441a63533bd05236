"""Canary analysis: run a rollout's smoke test, Prometheus checks and webhook.

Each rollout step sends a percentage of the traffic (the canary weight, `Rollout.share`) to the
canary. The checks run periodically during the step. A failed check fails the rollout; an
inconclusive check pauses it.
"""

from __future__ import annotations

import asyncio
from functools import partial

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.outbound.credentials import read_credentials
from manager.outbound.metrics_provider import MetricsProvider
from manager.rollouts.analysis.core.connections import ConnectionReports
from manager.rollouts.analysis.core.outcomes import (
    WEBHOOK,
    CheckOutcome,
    apply_failure_tolerance,
    build_comparison_outcome,
    build_inconclusive_outcome,
    build_skipped_outcome,
    build_smoke_result,
    build_webhook_outcome,
    combine_verdicts,
    result_name,
    result_names,
)
from manager.rollouts.analysis.core.results import CheckResultCache
from manager.rollouts.analysis.core.smoke import (
    evaluate_smoke_test,
    has_smoke_test_started,
    start_smoke_test,
)
from manager.rollouts.core.changes import apply_verdict, split_canary_and_stable
from manager.rollouts.core.checks import substitute_task_names, uses_stable
from manager.rollouts.core.machine import (
    Verdict,
    is_monitored,
    may_fail_on_checks,
    needs_smoke_test,
)
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import FULL_SHARE, Analysis, Check, Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.rollouts import describe
from manager.state.queries.targets import is_live_task
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import SkepError, Unavailable
from skep.process.clock import Clock
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

PASSED = Verdict()
_SMOKE_POLL_S = 0.5


class AnalysisLoop:
    """Runs each rollout's checks at its analysis interval."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        metrics_provider: MetricsProvider,
        connections: ConnectionReports,
        check_results: CheckResultCache,
    ) -> None:
        self._store = store
        self._clock = clock
        self._metrics_provider = metrics_provider
        self._connections = connections
        self._check_results = check_results
        self._next_run_s: dict[str, float] = {}

    async def run(self) -> None:
        """Analyse rollouts until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(ROLLOUTS))

    def resync(self, view: View) -> None:
        """Find the rollouts that currently need analysis; a new step is checked immediately."""
        service_ids = [
            rollout.id
            for rollout in view.rollouts
            if rollout.analysis is not None
            and rollout.analysis.is_required
            # The canary of a global service already gets traffic while a step is starting, which
            # may take a long time.
            and (may_fail_on_checks(rollout) if rollout.is_global else is_monitored(rollout))
        ]
        self._next_run_s = {
            service_id: self._next_run_s.get(service_id, 0.0) for service_id in service_ids
        }

    def on_event(self, event: StoreEvent) -> None:
        """Schedule an immediate analysis if a rollout's state or analysis settings have changed."""
        old, new = event.old, event.object
        if old is not None and (old.since_ns, old.analysis) != (new.since_ns, new.analysis):
            self._next_run_s.pop(new.id, None)
            for name in result_names(old) - result_names(new):
                self._check_results.discard(new, name)
        self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Run the analyses that are due; return the seconds until the next one."""
        now_s = self._clock.now_s()
        due = [service_id for service_id, due_s in self._next_run_s.items() if due_s <= now_s]
        await asyncio.gather(*map(self._analyse, due))
        return min(self._next_run_s.values(), default=NEVER) - self._clock.now_s()

    async def _analyse(self, service_id: str) -> None:
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        if rollout is None or rollout.analysis is None:
            return  # the rollout has changed since it was scheduled
        self._next_run_s[service_id] = (
            self._clock.now_s() + rollout.analysis.interval_ns / SECOND_NS
        )
        try:
            verdict = await self._evaluate(view, rollout, rollout.analysis)
            if verdict is None:
                self._next_run_s[service_id] = self._clock.now_s() + _SMOKE_POLL_S
                return
            if reason := verdict.failure or verdict.inconclusive:
                log.warning("rollout.analysed", service_id=service_id, why=sanitize_line(reason))
            await self._store.update(partial(apply_verdict, rollout=rollout, verdict=verdict))
        except Unavailable:
            raise
        except Exception:  # one rollout must not stop the others
            log.exception("rollout.analysis_failed", service_id=service_id)

    async def _evaluate(self, view: View, rollout: Rollout, analysis: Analysis) -> Verdict | None:
        """Return the result of the smoke test and the checks; None while the test runs."""
        if needs_smoke_test(rollout):
            verdict = evaluate_smoke_test(view, rollout, analysis.smoke)
            self._check_results.record(rollout, build_smoke_result(analysis.smoke, verdict))
            # A user may pause before the new tasks are ready to be tested.
            if (
                verdict is None
                and not has_smoke_test_started(rollout)
                and rollout.state is RolloutState.HOLDING
            ):
                await self._store.update(
                    partial(start_smoke_test, rollout=rollout, name=analysis.smoke)
                )
            if verdict != PASSED:
                return verdict
        try:
            return await self._run_checks(view, rollout, analysis)
        except Exception as error:  # the rollout pauses with a reason, instead of hanging
            log.exception("rollout.analysis_failed", service_id=rollout.id)
            return Verdict(
                inconclusive=f"the checks ended with an internal error: {type(error).__name__}"
            )

    async def _run_checks(self, view: View, rollout: Rollout, analysis: Analysis) -> Verdict:
        """Run all checks, record their results, and return the combined verdict."""
        service = view.services.require(rollout.id)
        check_runs = [self._run_check(view, rollout, analysis, check) for check in analysis.checks]
        if analysis.webhook:
            check_runs.append(self._call_webhook(view, service, rollout, analysis))
        outcomes = [
            apply_failure_tolerance(outcome, rollout)
            for outcome in await asyncio.gather(*check_runs)
        ]
        current = self._store.view().rollouts.get(rollout.id)
        if current is not None and current.analysis == analysis:
            for outcome in outcomes:
                self._check_results.record(rollout, outcome.result)
        verdicts = [outcome.verdict for outcome in outcomes]
        return combine_verdicts([*verdicts, self._get_connection_verdict(rollout, analysis)])

    def _get_connection_verdict(self, rollout: Rollout, analysis: Analysis) -> Verdict:
        """Return the verdict on failed connections; it passes while the canary has no traffic."""
        if analysis.connections is None or not rollout.share:
            return PASSED
        default_verdict = Verdict(is_pending=analysis.connections.is_required)
        return self._connections.verdicts.get(rollout.id, default_verdict)

    async def _run_check(
        self, view: View, rollout: Rollout, analysis: Analysis, check: Check
    ) -> CheckOutcome:
        name = result_name(check)
        if rollout.share == FULL_SHARE and uses_stable(check):
            return build_skipped_outcome(name, "the old tasks have no traffic to compare with")
        service = view.services.require(rollout.id)
        canary_tasks, stable_tasks = (
            [task for task in tasks if is_live_task(task)]
            for tasks in split_canary_and_stable(view, service)
        )
        values = []
        for query in (check.left, check.right):
            try:
                credentials = read_credentials(
                    view, service.spec.Labels, analysis.prometheus_secret
                )
                value = await self._metrics_provider.query(
                    analysis.prometheus,
                    substitute_task_names(query, canary_tasks, stable_tasks),
                    credentials,
                )
            except SkepError as error:
                return build_inconclusive_outcome(name, f"check {check.name}: {error.message}")
            if value is None and not rollout.share:
                return build_skipped_outcome(name, "the new tasks have no traffic yet")
            if value is None:
                return build_inconclusive_outcome(name, f"check {check.name} has no data: {query}")
            values.append(value)
        return build_comparison_outcome(check, *values)

    async def _call_webhook(
        self, view: View, service: Service, rollout: Rollout, analysis: Analysis
    ) -> CheckOutcome:
        container = service.spec.TaskTemplate.ContainerSpec
        payload = {
            "Service": rollout.id,
            "Name": service.spec.Name,
            "Image": "" if container is None else container.Image,
            "Revision": rollout.canary,
            "Share": rollout.share,
            "Message": describe(rollout),
        }
        try:
            credentials = read_credentials(view, service.spec.Labels, analysis.webhook_secret)
            rejection = await self._metrics_provider.call_webhook(
                analysis.webhook, payload, credentials
            )
        except SkepError as error:
            return build_inconclusive_outcome(WEBHOOK, f"webhook: {error.message}")
        return build_webhook_outcome(rejection)
