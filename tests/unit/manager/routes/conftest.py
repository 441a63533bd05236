"""A cluster for each test."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest_asyncio

from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.routes.harness import ApiHarness


@pytest_asyncio.fixture
async def api() -> AsyncIterator[ApiHarness]:
    """Yield the API of a cluster with two workers."""
    async with small_cluster(workers=2) as cluster:
        yield ApiHarness(cluster)
