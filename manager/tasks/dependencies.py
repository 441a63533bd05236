"""The FastAPI dependency for the task index, which is created on first use."""

from __future__ import annotations

from typing import Annotated

from fastapi import Depends, Request

from manager.tasks.index_cache import TaskIndexCache


async def _get_cache(request: Request) -> TaskIndexCache:
    state = request.app.state
    if not hasattr(state, "task_index_cache"):
        state.task_index_cache = TaskIndexCache()
    cache: TaskIndexCache = state.task_index_cache
    return cache


Indexes = Annotated[TaskIndexCache, Depends(_get_cache)]
