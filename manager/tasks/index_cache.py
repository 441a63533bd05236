"""Share one index of tasks among requests, and free it when the requests stop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from itertools import count
from math import inf
from typing import Annotated, Final

from fastapi import Depends, Request

from manager.state.core.query import View
from manager.state.interface import Store
from manager.tasks.core.index import TaskIndex
from skep.process.time_slice import TimeSlice

_IDLE_TIMEOUT_S: Final = 120.0
_TASKS_PER_STEP: Final = 100
_STEPS_PER_REPORT: Final = 30
_FREQUENT_REPORT_INTERVAL_S: Final = 6.0
# Status reports (`skep status`) build the index only in this range of task counts. With fewer
# tasks, direct counting is fast enough; with more, the index uses too much memory.
_TASK_COUNT_RANGE: Final = range(1_000, 150_000)


class TaskIndexCache:
    """A manager's `TaskIndex`. Only requests update it, so it costs nothing when idle."""

    def __init__(self, idle_s: float = _IDLE_TIMEOUT_S) -> None:
        self.is_built = False
        self._idle_s = idle_s
        self._index: TaskIndex | None = None
        self._last_report_s = -inf
        self._lock = asyncio.Lock()
        self._idle_timer: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def open(self, store: Store) -> AsyncIterator[tuple[View, TaskIndex]]:
        """Yield the store's view and an index that is consistent with it until the block ends.

        The index is not filtered by access scope, so query it only for services in the view.
        """
        async with self._lock:
            view = store.view()
            yield view, await self._update(view, count())

    async def try_update(self, store: Store) -> bool:
        """Update the index by a bounded number of steps, and return whether it is up to date.

        After a True result, `open` is cheap. This is for status reports, which can do without the
        index: one report does not justify building it, but frequent reports build it gradually.
        """
        now_s, previous_s = asyncio.get_running_loop().time(), self._last_report_s
        self._last_report_s = now_s
        is_frequent = now_s - previous_s < _FREQUENT_REPORT_INTERVAL_S
        is_worthwhile = is_frequent and len(store.view().unfiltered.tasks) in _TASK_COUNT_RANGE
        if (self._index is not None or is_worthwhile) and not self._lock.locked():
            async with self._lock:
                await self._update(store.view(), range(_STEPS_PER_REPORT))
        return self.is_built

    async def _update(self, view: View, steps: Iterable[int]) -> TaskIndex:
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        self._idle_timer = asyncio.get_running_loop().call_later(self._idle_s, self._free)
        index = self._index = self._index or TaskIndex()
        time_slice = TimeSlice()
        index.switch_view(view)
        for _ in steps:
            if not index.refresh_stale(_TASKS_PER_STEP):
                self.is_built = self._index is index
                return index
            await time_slice.yield_if_over()
        self.is_built = False
        return index

    def _free(self) -> None:
        self._index, self.is_built = None, False


async def _get_cache(request: Request) -> TaskIndexCache:
    """Return the application's cache, creating it on first use."""
    state = request.app.state
    if not hasattr(state, "task_index_cache"):
        state.task_index_cache = TaskIndexCache()
    cache: TaskIndexCache = state.task_index_cache
    return cache


Indexes = Annotated[TaskIndexCache, Depends(_get_cache)]
