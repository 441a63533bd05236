"""The leader's canary analysis loop.

The HTTP gateway on each node reports request counts and latencies for the canary and the stable
tasks. This loop passes each report to the rollout's analyzer, and records any failed check.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial

import structlog

from manager.releases.requests import REPORT_DELAY_NS
from manager.rollouts.analysis.core.reports import GatewayReports, NodeCounts
from manager.rollouts.core.changes import apply_verdict
from manager.rollouts.core.machine import Verdict, may_fail_on_checks
from manager.rollouts.core.outages import list_locked_out_canaries
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)


class RequestAnalysisLoop:
    """Fails a rollout when the canary's error rate or latency violates its success criteria."""

    def __init__(self, store: ReplicatedStore, clock: Clock, reports: GatewayReports) -> None:
        self._store = store
        self._clock = clock
        self._reports = reports

    async def run(self) -> None:
        """Analyse rollouts until cancelled."""
        report_received = asyncio.Event()
        self._reports.on_report = report_received.set
        while True:
            report_received.clear()
            for service_id, node_counts in self._reports.take_unread().items():
                try:
                    await self._analyse_rollout(service_id, node_counts)
                except Unavailable:  # this manager is no longer the leader
                    raise
                except Exception:  # an error in one rollout must not affect the others
                    log.exception("rollout.judging_failed", service_id=service_id)
            await report_received.wait()

    async def _analyse_rollout(self, service_id: str, node_counts: Iterable[NodeCounts]) -> None:
        """Add new request counts to a service's analyzer, and fail the rollout if a check fails."""
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        analyzer = None if rollout is None else self._reports.ensure_analyzer(view, rollout)
        if rollout is None or analyzer is None:
            return
        now_ns, service = self._store.now_ns(), view.services.require(service_id)
        is_excused = any(
            now_ns < (task.ended_ns or now_ns) + REPORT_DELAY_NS
            for task in list_locked_out_canaries(view, service)
        )
        # `instance` changes when a node's proxy restarts, which resets its cumulative counts.
        for node_id, instance, counts in node_counts:
            if is_excused:
                analyzer.skip(node_id, instance, counts)
            else:
                analyzer.add(node_id, instance, counts, int(self._clock.now_s() * 1e9))
        if may_fail_on_checks(rollout) and (failure := analyzer.describe_failure()):
            log.warning("rollout.requests_failed", service_id=service_id, why=failure)
            verdict = Verdict(failure=failure)
            await self._store.update(partial(apply_verdict, rollout=rollout, verdict=verdict))
