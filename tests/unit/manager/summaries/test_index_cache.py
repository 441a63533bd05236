"""Requests share the index of tasks until it is idle."""

from __future__ import annotations

from manager.summaries.index_cache import TaskIndexCache
from tests.fakes.small_cluster import small_cluster, until


async def test_idle_index_is_freed() -> None:
    async with small_cluster() as cluster:
        cache = TaskIndexCache(idle_s=0)
        async with cache.open(cluster.store) as (_, first):
            assert cache.is_built
        async with cache.open(cluster.store) as (_, second):
            assert second is first

        await until(lambda: not cache.is_built)

        async with cache.open(cluster.store) as (_, third):
            assert third is not first
