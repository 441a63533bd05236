"""The leader's canary analysis loop: evaluates HTTP request metrics on each gateway report."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial

import structlog

from api.errors import Unavailable
from api.types.gateway import SideCount
from manager.core.rollout.changes import apply_verdict
from manager.core.rollout.machine import Verdict, counts_failed_checks
from manager.gateway.core.reports import GatewayReports
from manager.store.replicated_store import ReplicatedStore
from process.clock import Clock

log = structlog.get_logger(__name__)


class RequestAnalysisLoop:
    """Fails a rollout when the canary's error rate or latency violates its success criteria."""

    def __init__(self, store: ReplicatedStore, clock: Clock, reports: GatewayReports) -> None:
        self._store = store
        self._clock = clock
        self._reports = reports

    async def run(self) -> None:
        """Analyse rollouts until cancelled."""
        has_report = asyncio.Event()
        self._reports.on_report = has_report.set
        while True:
            has_report.clear()
            for service_id, counts in self._reports.take_unread().items():
                try:
                    await self._judge(service_id, counts)
                except Unavailable:
                    raise
                except Exception:  # one rollout must not stop the others
                    log.exception("rollout.judging_failed", service_id=service_id)
            await has_report.wait()

    async def _judge(
        self, service_id: str, counts: Iterable[tuple[str, str, list[SideCount]]]
    ) -> None:
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        judge = None if rollout is None else self._reports.get_judge(view, rollout)
        if rollout is None or judge is None:
            return
        for node_id, instance, entries in counts:
            judge.add(node_id, instance, entries, int(self._clock.now_s() * 1e9))
        if counts_failed_checks(rollout) and (failure := judge.failure()):
            log.warning("rollout.requests_failed", service_id=service_id, why=failure)
            verdict = Verdict(failure=failure)
            await self._store.update(partial(apply_verdict, rollout=rollout, verdict=verdict))
