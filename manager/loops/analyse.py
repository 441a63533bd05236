"""Rollouts are analysed while a share is held: Prometheus and a webhook are asked."""

from __future__ import annotations

import asyncio
from functools import partial

import structlog

from api.errors import SkepError, Unavailable
from manager.core.dispatcher.network_members import is_member
from manager.core.objects.rollout import Analysis, Check, Rollout, RolloutState
from manager.core.rollout.changes import apply_verdict, describe, sides
from manager.core.rollout.checks import holds, uses_stable, with_tasks
from manager.core.rollout.connections import ConnectionReports
from manager.core.rollout.machine import Verdict, is_watched, needs_smoke_test
from manager.core.rollout.reasons import to_line
from manager.core.rollout.results import CheckBoard
from manager.core.rollout.smoke import begin, is_begun, outcome
from manager.core.store.apply import Event
from manager.core.store.query import View
from manager.core.store.tables import ROLLOUTS
from manager.core.store.watch import Match
from manager.loops.feed import NEVER, follow
from manager.ports.measurements import Measurements
from manager.ports.store import Store
from process.clock import Clock

log = structlog.get_logger(__name__)

_NS = 1e9
_WHOLE = 100
GOOD = Verdict()
_SMOKE_PAUSE_S = 0.5


class AnalysisLoop:
    """Runs while this manager leads."""

    def __init__(
        self,
        store: Store,
        clock: Clock,
        measurements: Measurements,
        connections: ConnectionReports,
        board: CheckBoard,
    ) -> None:
        self._store = store
        self._clock = clock
        self._measurements = measurements
        self._connections = connections
        self._board = board
        self._due_s: dict[str, float] = {}

    async def run(self) -> None:
        """Analyse rollouts until cancelled."""
        await follow(self, self._store, self._clock, Match(ROLLOUTS))

    def look(self, view: View) -> None:
        """Find the rollouts that are analysed now; a new step is checked at once."""
        watched = [
            each.id
            for each in view.rollouts
            if each.analysis is not None and each.analysis.is_required and is_watched(each)
        ]
        self._due_s = {each: self._due_s.get(each, 0.0) for each in watched}

    def take(self, event: Event) -> None:
        """Record a rollout's progress."""
        if event.old is not None and event.old.since_ns != event.object.since_ns:
            self._due_s.pop(event.object.id, None)
        self.look(self._store.view())

    async def act(self) -> float:
        """Run the analyses that are due; return the seconds until the next one."""
        now_s = self._clock.now_s()
        due = [each for each, due_s in self._due_s.items() if due_s <= now_s]
        await asyncio.gather(*map(self._analyse, due))
        return min(self._due_s.values(), default=NEVER) - self._clock.now_s()

    async def _analyse(self, service_id: str) -> None:
        view = self._store.view()
        rollout = view.rollouts.get(service_id)
        if rollout is None or rollout.analysis is None:
            return  # it went on since it was due
        self._due_s[service_id] = self._clock.now_s() + rollout.analysis.interval_ns / _NS
        try:
            verdict = await self._evaluate(view, rollout, rollout.analysis)
            if verdict is None:
                self._due_s[service_id] = self._clock.now_s() + _SMOKE_PAUSE_S
                return
            if why := verdict.failure or verdict.lack:
                log.warning("rollout.analysed", service_id=service_id, why=to_line(why))
            await self._store.update(partial(apply_verdict, rollout=rollout, verdict=verdict))
        except Unavailable:
            raise
        except Exception:  # one rollout must not stop the others
            log.exception("rollout.analysis_failed", service_id=service_id)

    async def _evaluate(self, view: View, rollout: Rollout, analysis: Analysis) -> Verdict | None:
        """Return the result of the smoke test and the checks; None while the test runs."""
        if needs_smoke_test(rollout):
            smoke = outcome(view, rollout, analysis.smoke)
            # A user may pause before the new tasks are ready to be tested.
            if smoke is None and not is_begun(rollout) and rollout.state is RolloutState.HOLDING:
                await self._store.update(partial(begin, rollout=rollout, name=analysis.smoke))
            if smoke != GOOD:
                return smoke
        try:
            return await self._verdict(view, rollout, analysis)
        except Exception as error:  # the rollout pauses with a reason, instead of hanging
            log.exception("rollout.analysis_failed", service_id=rollout.id)
            return Verdict(lack=f"the checks ended with an internal error: {type(error).__name__}")

    async def _verdict(self, view: View, rollout: Rollout, analysis: Analysis) -> Verdict:
        """Return the first check that fails, else the first without data."""
        asked = [self._check(view, rollout, analysis, each) for each in analysis.checks]
        if analysis.webhook:
            asked.append(self._ask(view, rollout, analysis.webhook))
        found = [*await asyncio.gather(*asked), self._connected(rollout, analysis)]
        failed = next((each for each in found if each.failure), None)
        return failed or next((each for each in found if each != GOOD), GOOD)

    def _connected(self, rollout: Rollout, analysis: Analysis) -> Verdict:
        """Return how connections do, of which there are none without traffic."""
        if analysis.connections is None or not rollout.share:
            return GOOD
        early = Verdict(is_early=analysis.connections.is_required)
        return self._connections.verdicts.get(rollout.id, early)

    async def _check(
        self, view: View, rollout: Rollout, analysis: Analysis, check: Check
    ) -> Verdict:
        if rollout.share == _WHOLE and uses_stable(check):
            return GOOD  # the old tasks have no traffic to compare with
        new, old = (
            [task for task in side if is_member(task)]
            for side in sides(view, view.services.need(rollout.id))
        )
        values = []
        for query in (check.left, check.right):
            try:
                value = await self._measurements.value(
                    analysis.prometheus, with_tasks(query, new, old)
                )
            except SkepError as error:
                return Verdict(lack=f"check {check.name}: {error.message}")
            if value is None and not rollout.share:
                return GOOD  # nothing to measure where there is no traffic
            if value is None:
                return Verdict(lack=f"check {check.name} has no data: {query}")
            values.append(value)
        left, right = values
        if holds(check, left, right):
            return GOOD
        return Verdict(
            failure=f"check {check.name} failed: {left:g} is not {check.comparison} {right:g}"
        )

    async def _ask(self, view: View, rollout: Rollout, webhook: str) -> Verdict:
        spec = view.services.need(rollout.id).spec
        container = spec.TaskTemplate.ContainerSpec
        payload = {
            "Service": rollout.id,
            "Name": spec.Name,
            "Image": "" if container is None else container.Image,
            "Revision": rollout.canary,
            "Share": rollout.share,
            "Message": describe(rollout),
        }
        try:
            refusal = await self._measurements.call_webhook(webhook, payload)
        except SkepError as error:
            return Verdict(lack=f"webhook: {error.message}")
        return Verdict(failure=f"the webhook refused: {refusal}") if refusal else GOOD
