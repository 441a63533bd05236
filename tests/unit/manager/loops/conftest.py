"""Fixtures for tests of the leader's loops."""

from __future__ import annotations

import pytest

from tests.fakes.service_cluster import ServiceCluster


@pytest.fixture(params=["one leader", "a new leader in every state"])
def leaders(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test twice: with one leader, and with a failover after every change of a rollout."""
    if request.param != "one leader":
        monkeypatch.setattr(ServiceCluster, "settle", ServiceCluster.settle_with_failovers)
