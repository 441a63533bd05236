"""Close the history's fine steps on the leader, once all nodes have had time to report them."""

from __future__ import annotations

from math import ceil

import structlog

from manager.reporting.history import FINE_STEP_S, MAX_ROWS, HistoryStep, pack_traffic, pack_usage
from manager.reporting.stats_series import SeriesTable
from manager.reporting.stats_store import StatsStore
from skep.api.types.monitoring.usage import Usage
from skep.process.clock import Clock
from skep.process.time_slice import iter_batches
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_TICK_S = 5.0
_MAX_STALL_S = 10.0


class StepCloser:
    """Moves the samples of one leadership term into the history."""

    def __init__(self, clock: Clock, stats: StatsStore) -> None:
        self._clock = clock
        self._stats = stats
        self._has_warned = False

    async def run(self) -> None:
        """Close steps until cancelled."""
        while True:
            slept_s = self._clock.now_s()
            await self._clock.sleep(min(self._get_due_s() - slept_s, _TICK_S))
            if (now_s := self._clock.now_s()) - slept_s > _TICK_S + _MAX_STALL_S:
                # Another manager may have led meanwhile, and empty steps would displace its steps.
                log.warning("history.steps_skipped", stall_s=round(now_s - slept_s))
                current_step = int((now_s + self._stats.epoch_s) // FINE_STEP_S)
                self._stats.traffic.open_steps.close_through(current_step)
            await self.close_due_steps()

    async def close_due_steps(self) -> None:
        """Close the steps whose reports have arrived."""
        while self._get_due_s() <= self._clock.now_s():
            await self._close(self._stats.traffic.open_steps.first_step)

    def _get_due_s(self) -> float:
        stats = self._stats
        end_s = (stats.traffic.open_steps.first_step + 1) * FINE_STEP_S - stats.epoch_s
        return end_s + stats.report_delay_s

    async def _close(self, number: int) -> None:
        stats, open_steps = self._stats, self._stats.traffic.open_steps
        nodes = await _collect_means(stats.nodes, number)
        services = await _collect_means(stats.services, number)
        traffic = {
            service_id: counters
            async for service_ids in iter_batches(open_steps.list_services(number))
            for service_id in service_ids
            if (counters := open_steps.get_counters(number, service_id))
        }
        open_steps.close_through(number)
        if max(len(nodes), len(services), len(traffic)) > MAX_ROWS and not self._has_warned:
            self._has_warned = True
            log.warning("history.too_many_objects", limit=MAX_ROWS)
        start_s, now_ns = number * FINE_STEP_S, self._clock.now_ns()
        term_s = start_s + FINE_STEP_S - stats.epoch_s - stats.started_s
        step = HistoryStep(
            step_s=FINE_STEP_S,
            start_s=start_s + stats.get_clock_shift_s(self._clock.now_s(), now_ns),
            covered_s=min(ceil(term_s), FINE_STEP_S),
            nodes=pack_usage(nodes),
            services=pack_usage(services),
            traffic=pack_traffic(traffic),
        )
        stats.history.add(step, now_ns / SECOND_NS)


async def _collect_means(table: SeriesTable, number: int) -> dict[str, Usage]:
    return {
        object_id: usage
        async for object_ids in iter_batches(table.list_ids())
        for object_id in object_ids
        if (usage := table.get_mean(object_id, number)) is not None
    }
