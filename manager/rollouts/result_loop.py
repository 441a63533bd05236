"""The leader's loop that stores the final metrics of each rollout and frees its counters."""

from __future__ import annotations

from functools import partial

import structlog

from manager.loops.controller import NEVER, run_controller
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.core.history import store_metrics
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import Rollout
from manager.state.replicated_store import ReplicatedStore
from skep.api.errors import Unavailable
from skep.process.clock import Clock

log = structlog.get_logger(__name__)


class RolloutResultLoop:
    """Stores the final metrics of rollouts."""

    def __init__(self, store: ReplicatedStore, clock: Clock, collector: RolloutCollector) -> None:
        self._store = store
        self._clock = clock
        self._collector = collector
        # The last known state of each rollout in progress, by (service id, canary revision).
        self._active_rollouts: dict[tuple[str, int], Rollout] = {}

    async def run(self) -> None:
        """Record results until cancelled."""
        await run_controller(self, self._store, self._clock, WatchFilter(ROLLOUTS))

    def resync(self, view: View) -> None:
        """Find the rollouts in progress."""
        self._active_rollouts |= {
            (rollout.id, rollout.canary): rollout
            for rollout in view.rollouts
            if not rollout.is_finished
        }

    def on_event(self, event: StoreEvent) -> None:
        """Remember a rollout's latest state, since the next rollout overwrites it in the store."""
        if not event.object.is_finished:
            self._active_rollouts[event.object.id, event.object.canary] = event.object

    async def reconcile(self) -> float:
        """Store the metrics of the rollouts that have ended."""
        for key, last_seen in [*self._active_rollouts.items()]:
            current = self._store.view().rollouts.get(last_seen.id)
            rollout = (
                current if current is not None and current.canary == last_seen.canary else last_seen
            )
            if rollout is current and not rollout.is_finished:
                continue
            try:
                sides, checks = self._collector.get_final_metrics(rollout)
                if sides or checks:
                    await self._store.update(
                        partial(store_metrics, rollout=rollout, sides=sides, checks=checks)
                    )
            except Unavailable:
                raise
            except Exception:  # an error in one rollout must not affect the others
                log.exception("rollout.recording_failed", service_id=rollout.id)
            del self._active_rollouts[key]
            self._collector.forget(rollout)
            self._collector.check_results.retain(
                {rollout.id for rollout in self._store.view().rollouts}
            )
        return NEVER
