"""What tests of the leader's loops share."""

from __future__ import annotations

import pytest

from tests.fakes.service_cluster import ServiceCluster


@pytest.fixture(params=["one leader", "a new leader in every state"])
def leaders(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a story of a rollout twice; the second time leaders change all the while."""
    if request.param != "one leader":
        monkeypatch.setattr(ServiceCluster, "settle", ServiceCluster.settle_with_failovers)
