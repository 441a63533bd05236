"""Requests share the index of tasks until it is idle."""

from __future__ import annotations

from math import inf

import pytest

from manager.state.objects.task import Task
from manager.tasks import index_cache
from manager.tasks.index_cache import TaskIndexCache
from tests.fakes.small_cluster import small_cluster
from tests.support.waiting import until


@pytest.mark.parametrize(("frequent_s", "is_built"), [(inf, True), (0, False)])
async def test_only_frequent_reports_build_the_index_in_parts(
    monkeypatch: pytest.MonkeyPatch, frequent_s: float, is_built: bool
) -> None:
    monkeypatch.setattr(index_cache, "_FREQUENT_REPORT_INTERVAL_S", frequent_s)
    async with small_cluster() as cluster:
        cache, store = TaskIndexCache(), cluster.store
        await store.batch(lambda tx, n=n: tx.tasks.create(Task(id=f"t{n}")) for n in range(4000))

        assert [await cache.try_update(store) for _ in range(3)] == [False, False, is_built]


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
