"""Visit many objects in batches, between which the event loop runs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from itertools import islice
from typing import TypeVar

from manager.core.objects.task import Task
from manager.stats.core.store import StatsStore
from manager.stats.core.sums import TaskSum, sample_running_tasks

T = TypeVar("T")

# A few milliseconds of work.
_BATCH_SIZE = 250


async def iter_batches(items: Iterable[T], size: int = _BATCH_SIZE) -> AsyncIterator[list[T]]:
    """Yield the items in batches, and let other tasks run after each."""
    iterator = iter(items)
    while batch := list(islice(iterator, size)):
        yield batch
        await asyncio.sleep(0)


async def sum_tasks(stats: StatsStore, tasks: Iterable[Task], now_s: float) -> TaskSum:
    """Return the sums over the running tasks among `tasks`."""
    total = TaskSum()
    async for batch in iter_batches(tasks):
        for task, sample in sample_running_tasks(stats, batch, now_s):
            total.add(task, sample)
    return total
