"""Sum the usage of many tasks without blocking the event loop."""

from __future__ import annotations

from itertools import islice

from manager.monitoring.stats.core.render import StatsView
from manager.monitoring.stats.core.sums import TaskSum, sample_running_tasks
from skep.process.time_slice import TimeSlice

_TASKS_PER_STEP = 250


async def sum_tasks(view: StatsView, time_slice: TimeSlice, **keys: str) -> TaskSum:
    """Return the sums over the running tasks that match `keys`, which are as in `Rows.by`."""
    rows, total = view.cluster.tasks, TaskSum()
    tasks = map(rows.require, rows.list_ids(**keys))
    while step := list(islice(tasks, _TASKS_PER_STEP)):
        for task, sample in sample_running_tasks(view.stats, step, view.now_s):
            total.add(task, sample)
        await time_slice.yield_if_over()
    return total
