"""A cluster with statistics for each test."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest_asyncio

from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.monitoring.stats.harness import StatsHarness


@pytest_asyncio.fixture
async def harness() -> AsyncIterator[StatsHarness]:
    """Yield a cluster with two workers and three tasks."""
    async with small_cluster(workers=2) as cluster:
        harness = StatsHarness(cluster)
        await harness.populate()
        yield harness
