"""Record the usage of services, and forget the samples of removed objects."""

from __future__ import annotations

from typing import Any

from manager.monitoring.stats.core.sums import UsageSum
from manager.reporting.stats_series import RETENTION_S, SeriesTable
from manager.reporting.stats_store import StatsStore
from manager.state.core.query import Rows
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.monitoring.usage import Usage, UsageSample
from skep.process.clock import Clock
from skep.process.time_slice import iter_batches

_SUM_INTERVAL_S = 5.0
_SUMS_PER_PRUNE = 12
_TASKS_PER_BATCH = 500


class StatsLoop:
    """Maintains the leader's `StatsStore` for one Raft term.

    Each service's usage is summed at regular intervals, since its tasks report at different times.
    """

    def __init__(self, store: ReplicatedStore, clock: Clock, stats: StatsStore) -> None:
        self._store = store
        self._clock = clock
        self._stats = stats

    @property
    def _interval_s(self) -> float:
        return max(_SUM_INTERVAL_S, self._stats.sample_period_s)

    async def run(self) -> None:
        """Record and prune usage until cancelled, recording at most once per sample period."""
        self._stats.update_period(len(self._store.view().tasks), self._clock.now_s())
        while True:
            for _ in range(_SUMS_PER_PRUNE):
                await self._clock.sleep(self._interval_s)
                await self.record_services()
            await self.prune()

    async def record_services(self) -> None:
        """Add the total usage of each service's tasks to the service's history."""
        now_s = self._clock.now_s()
        async for services in iter_batches(self._store.view().services):
            for service in services:
                if (usage := await self._sum_service(service.id, now_s)) is not None:
                    self._stats.services.add(
                        service.id, UsageSample(usage, self._interval_s), now_s
                    )

    async def _sum_service(self, service_id: str, now_s: float) -> Usage | None:
        """Return the usage of a service's tasks; None if tasks run, but none has a sample."""
        total = UsageSum(self._stats, now_s)
        task_ids = self._store.view().tasks.list_ids(service=service_id)
        async for batch in iter_batches(task_ids, _TASKS_PER_BATCH):
            total.add(filter(None, map(self._store.view().tasks.get, batch)))
        return total.usage

    async def prune(self) -> None:
        """Forget removed objects, and objects without a sample in the last hour."""
        stats = self._stats
        await self._prune_table(stats.nodes, self._store.view().nodes)
        await self._prune_table(stats.services, self._store.view().services)
        await self._prune_table(stats.tasks, self._store.view().tasks)
        async for task_ids in iter_batches(stats.traffic.list_task_ids()):
            stats.traffic.prune_tasks(self._store.view(), task_ids)
        stats.traffic.prune(self._store.view())
        for node_id in {*stats.problems, *stats.traffic_problems, *stats.disks}:
            if node_id not in self._store.view().nodes:
                stats.problems.pop(node_id, None)
                stats.traffic_problems.pop(node_id, None)
                stats.disks.pop(node_id, None)

    async def _prune_table(self, table: SeriesTable, existing: Rows[Any]) -> None:
        oldest_s = self._clock.now_s() - RETENTION_S
        async for object_ids in iter_batches(table.list_ids()):
            for object_id in object_ids:
                if object_id not in existing or table.get_latest(object_id, oldest_s) is None:
                    table.remove(object_id)
