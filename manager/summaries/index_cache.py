"""Share one index of tasks among requests, and free it when the requests stop."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from manager.core.store.query import View
from manager.store.interface import Store
from manager.summaries.core.task_index import TaskIndex
from process.time_slice import TimeSlice

_IDLE_S: Final = 120.0
_TASKS_PER_STEP: Final = 100


class TaskIndexCache:
    """A manager's `TaskIndex`. Only requests update it, so it adds no work without them."""

    def __init__(self, idle_s: float = _IDLE_S) -> None:
        self.is_built = False
        self._idle_s = idle_s
        self._index: TaskIndex | None = None
        self._lock = asyncio.Lock()
        self._expiry: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def open(self, store: Store) -> AsyncIterator[tuple[View, TaskIndex]]:
        """Yield the store's view and the index, which matches it until the block ends.

        The index holds all scopes: read only the services that the view lists.
        """
        async with self._lock:
            if self._expiry is not None:
                self._expiry.cancel()
            self._expiry = asyncio.get_running_loop().call_later(self._idle_s, self._free)
            index = self._index = self._index or TaskIndex()
            view, time_slice = store.view(), TimeSlice()
            index.move_to(view)
            while index.update_some(_TASKS_PER_STEP):
                await time_slice.yield_if_over()
            self.is_built = self._index is index
            yield view, index

    def _free(self) -> None:
        self._index, self.is_built = None, False
