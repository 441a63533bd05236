"""Sum the usage of many tasks without blocking the event loop."""

from __future__ import annotations

from collections.abc import Iterable

from manager.core.objects.task import Task
from manager.stats.core.store import StatsStore
from manager.stats.core.sums import TaskSum, sample_running_tasks
from process.batches import iter_batches


async def sum_tasks(stats: StatsStore, tasks: Iterable[Task], now_s: float) -> TaskSum:
    """Return the sums over the running tasks among `tasks`."""
    total = TaskSum()
    async for batch in iter_batches(tasks):
        for task, sample in sample_running_tasks(stats, batch, now_s):
            total.add(task, sample)
    return total
