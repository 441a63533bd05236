"""Fixtures for the tests of the manager's routes and loops."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from tests.fakes.service_cluster import ServiceCluster
from tests.fakes.small_cluster import small_cluster
from tests.support.api_harness import ApiHarness


@pytest_asyncio.fixture
async def api() -> AsyncIterator[ApiHarness]:
    """Yield the API of a cluster with two workers."""
    async with small_cluster(workers=2) as cluster:
        yield ApiHarness(cluster)


@pytest.fixture(params=["one leader", "a new leader in every state"])
def leaders(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test twice: with one leader, and with a failover after every change of a rollout."""
    if request.param != "one leader":
        monkeypatch.setattr(ServiceCluster, "settle", ServiceCluster.settle_with_failovers)
