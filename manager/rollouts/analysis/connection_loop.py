"""Canary analysis by connection errors: compare the failed connections that nodes report."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.rollouts.analysis.core.connections import (
    ConnectionReports,
    ConnectionTotals,
    ConnectionWindow,
    RolloutTaskIds,
)
from manager.rollouts.analysis.core.results import CheckResultCache
from manager.rollouts.core.changes import apply_verdict, split_canary_and_stable
from manager.rollouts.core.machine import is_monitored
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import Analysis, Rollout
from manager.state.queries.rollouts import has_undecided_connections
from manager.state.queries.stacks import keeps_old_behavior
from manager.state.replicated_store import ReplicatedStore
from skep.api.behavior_changes.v0_5 import UNDECIDED_CHECKS
from skep.api.errors import Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_POLL_S = 2.0


class ConnectionAnalysisLoop:
    """Fails a rollout if too many connections fail. `now_ns` returns the wall-clock time."""

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        reports: ConnectionReports,
        check_results: CheckResultCache,
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._reports = reports
        self._check_results = check_results
        self._windows: dict[str, ConnectionWindow] = {}

    async def run(self) -> None:
        """Analyse rollouts until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(ROLLOUTS))

    def resync(self, view: View) -> None:
        """Select the services whose connections the nodes must count.

        The statistics of a rollout are reset whenever its state changes.
        """
        rollouts = [
            rollout
            for rollout in view.rollouts
            if not rollout.is_finished
            and rollout.analysis is not None
            and rollout.analysis.connections
        ]
        self._reports.services = tuple(rollout.id for rollout in rollouts)
        since_ns_by_service = {
            rollout.id: rollout.since_ns
            for rollout in rollouts
            if is_monitored(rollout) and rollout.share
        }
        for service_id, window in [*self._windows.items()]:
            if since_ns_by_service.get(service_id) != window.since_ns:
                del self._windows[service_id]
                self._reports.verdicts.pop(service_id, None)
                self._reports.undecided.pop(service_id, None)
        for service_id, since_ns in since_ns_by_service.items():
            is_undecided = has_undecided_connections(view.rollouts.require(service_id))
            self._windows.setdefault(
                service_id, ConnectionWindow(since_ns, is_undecided=is_undecided)
            )

    def on_event(self, event: StoreEvent) -> None:
        """Resync after any change to a rollout."""
        del event
        self.resync(self._store.view())

    async def reconcile(self) -> float:
        """Evaluate each rollout with the latest counts."""
        for service_id in self._reports.services:
            try:
                await self._evaluate(service_id)
            except Unavailable:
                raise
            except Exception:  # one rollout must not stop the others
                log.exception("rollout.judging_failed", service_id=service_id)
        return _POLL_S if self._reports.services else NEVER

    async def _evaluate(self, service_id: str) -> None:
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        if rollout is None or rollout.is_finished or service_id not in view.services:
            return
        if rollout.analysis is None or rollout.analysis.connections is None:
            return
        now_ns = self._now_ns()
        task_groups = _group_tasks(view, rollout, rollout.analysis, now_ns)
        totals = self._reports.totals.setdefault((service_id, rollout.canary), ConnectionTotals())
        totals.add(self._reports, task_groups, rollout.share, now_ns)
        window = self._windows.get(service_id)
        if window is None or window.since_ns != rollout.since_ns:
            return
        verdict = window.evaluate(rollout.analysis, self._reports, task_groups, now_ns)
        if keeps_old_behavior(view, view.services.require(service_id).spec, UNDECIDED_CHECKS):
            window.is_undecided = False
        self._check_results.record(rollout, window.result(rollout.analysis.connections))
        self._reports.verdicts[service_id] = verdict
        self._reports.undecided[service_id] = window.is_undecided
        if verdict.failure:
            log.warning("rollout.connections_failed", service_id=service_id, why=verdict.failure)
            await self._store.update(partial(apply_verdict, rollout=rollout, verdict=verdict))


def _group_tasks(view: View, rollout: Rollout, analysis: Analysis, now_ns: int) -> RolloutTaskIds:
    """Group a service's tasks into stable, warmed-up canary, and just started canary tasks."""
    canary_tasks, stable_tasks = split_canary_and_stable(view, view.services.require(rollout.id))
    warm_up_cutoff_ns = now_ns - analysis.interval_ns
    warmed_up = frozenset(
        task.id for task in canary_tasks if 0 < task.running_ns <= warm_up_cutoff_ns
    )
    return RolloutTaskIds(
        canary=warmed_up,
        warming_up=frozenset(task.id for task in canary_tasks) - warmed_up,
        stable=frozenset(task.id for task in stable_tasks),
    )
