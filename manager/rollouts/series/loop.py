"""The leader's loop that passes the reports of nodes to a recorder for each active rollout."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.loops.controller import NEVER, run_controller
from manager.rollouts.analysis.core.requests import RolloutRequestCounts
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.series.core.intervals import Traffic
from manager.rollouts.series.core.recorder import (
    REQUESTS,
    SAMPLE_INTERVAL_S,
    UNCOUNTED,
    ReportSource,
    SeriesRecorder,
    build_connection_source,
)
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import Rollout
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.deploys.connections import ConnectionCount, ConnectionCounts
from skep.process.clock import Clock

MAX_FINISHED_SERIES: Final = 50


@dataclass(slots=True)
class _Recording:
    """The recording of an active rollout. Task ids are set only if connections are counted."""

    recorder: SeriesRecorder
    stable_ids: Collection[str] = ()
    canary_ids: Collection[str] = ()
    tasks_read_s: float = 0


class SeriesLoop:
    """Records the traffic of each rollout in `collector.series`.

    inherited: the service id and canary revision of each rollout that began before this term.
    """

    def __init__(
        self,
        store: ReplicatedStore,
        clock: Clock,
        now_ns: Callable[[], int],
        collector: RolloutCollector,
        inherited: Collection[tuple[str, int]],
    ) -> None:
        self._store = store
        self._clock = clock
        self._now_ns = now_ns
        self._collector = collector
        self._inherited = inherited
        self._active: dict[str, _Recording] = {}
        self._changed_ids: set[str] = set()
        self._epoch_offset_s = 0.0

    async def run(self) -> None:
        """Record until cancelled."""
        self._collector.connections.on_report = self._add_connections
        await run_controller(self, self._store, self._clock, WatchFilter(ROLLOUTS))

    def resync(self, view: View) -> None:
        """Mark all rollouts as changed."""
        self._changed_ids = {*self._collector.series, *(rollout.id for rollout in view.rollouts)}

    def on_event(self, event: StoreEvent) -> None:
        """Mark a rollout as changed."""
        self._changed_ids.add(event.object.id)

    async def reconcile(self) -> float:
        """Start, sample, finish and drop series."""
        # Resync with the wall clock only while idle, so that a clock jump cannot distort a series.
        if not self._active:
            self._epoch_offset_s = self._now_ns() / 1e9 - self._clock.now_s()
        view, series, delay_s = self._store.view(), self._collector.series, NEVER
        for service_id in self._changed_ids | self._active.keys():
            rollout = view.rollouts.get(service_id)
            if rollout is None or service_id not in view.services:
                self._active.pop(service_id, None)
                series.pop(service_id, None)
            elif not rollout.is_finished:
                delay_s = min(delay_s, self._sample(view, rollout))
            elif self._active.pop(service_id, None):
                # Move the series to the end, so that the oldest finished series is evicted first.
                series[service_id] = series.pop(service_id)
                series[service_id].finish(self._now_s())
        self._changed_ids.clear()
        for service_id in [key for key in series if key not in self._active][:-MAX_FINISHED_SERIES]:
            del series[service_id]
        return delay_s

    def _now_s(self) -> float:
        return self._clock.now_s() + self._epoch_offset_s

    def _sample(self, view: View, rollout: Rollout) -> float:
        now_s = self._now_s()
        if analyzer := self._collector.reports.ensure_analyzer(view, rollout):
            recording = self._ensure_recording(rollout, REQUESTS)
            analyzer.on_increase = partial(self._add_requests, recording.recorder)
        elif rollout.analysis is not None and rollout.analysis.connections is not None:
            source = build_connection_source(self._collector.connections.get_period_s())
            recording = self._ensure_recording(rollout, source)
            if now_s >= recording.tasks_read_s + SAMPLE_INTERVAL_S / 2:
                canary, stable = split_canary_and_stable(view, view.services.require(rollout.id))
                recording.stable_ids = {task.id for task in stable}
                recording.canary_ids = {task.id for task in canary}
                recording.tasks_read_s = now_s
        else:
            recording = self._ensure_recording(rollout, UNCOUNTED)
        return recording.recorder.sample(rollout.share, now_s)

    def _ensure_recording(self, rollout: Rollout, source: ReportSource) -> _Recording:
        """Return a rollout's recording, which restarts if a label changes what is counted."""
        recording = self._active.get(rollout.id)
        if (
            recording is None
            or recording.recorder.revision != rollout.canary
            or recording.recorder.source._replace(max_gap_s=source.max_gap_s) != source
        ):
            is_inherited = (rollout.id, rollout.canary) in self._inherited
            recorder = self._collector.series[rollout.id] = SeriesRecorder(
                rollout.canary, source, self._now_s(), is_inherited=is_inherited
            )
            recording = self._active[rollout.id] = _Recording(recorder)
        recording.recorder.source = source
        return recording

    def _add_requests(
        self, recorder: SeriesRecorder, node_id: str, increases: Iterable[RolloutRequestCounts]
    ) -> None:
        counts = RolloutRequestCounts()
        for increase in increases:
            counts.add(increase)
        stable = Traffic.from_requests(counts.stable, counts.matched_stable)
        canary = Traffic.from_requests(counts.canary, counts.matched_canary)
        recorder.add(node_id, stable, canary, self._now_s())

    def _add_connections(
        self, node_id: str, counts: ConnectionCounts, previous: ConnectionCounts
    ) -> None:
        for recording in self._active.values():
            if recording.tasks_read_s:
                stable = _sum_increase(counts, previous, recording.stable_ids)
                canary = _sum_increase(counts, previous, recording.canary_ids)
                recording.recorder.add(node_id, stable, canary, self._now_s())


def _sum_increase(
    counts: ConnectionCounts, previous: ConnectionCounts, task_ids: Collection[str]
) -> Traffic:
    total = zero = ConnectionCount()
    for (task_id, port), count in counts.items():
        if task_id in task_ids:
            total += count.since(previous.get((task_id, port), zero))
    return Traffic(total.begun, total.begun, total.failed)
