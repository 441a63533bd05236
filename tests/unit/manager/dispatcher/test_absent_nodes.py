"""The leader's probes of nodes without a session."""

import asyncio

from manager.dispatcher import absent_nodes
from manager.health.core.reports import HealthReports
from manager.overload.monitor import LoadMonitor
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import small_cluster


async def test_versions_of_all_nodes_are_not_read_in_each_round(monkeypatch):
    """A large cluster nearly always has an absent node, and a round may last 10 ms."""
    clock, scans = FakeClock(), []
    monkeypatch.setattr(absent_nodes, "has_nodes_without_probes", scans.append)

    async def is_host_up(_address):
        return True

    async with small_cluster(workers=1) as cluster, asyncio.TaskGroup() as group:
        absent = absent_nodes.AbsentNodes(
            cluster.store,
            LoadMonitor(clock).meter,
            HealthReports(),
            is_host_up,
            clock.now_s,
            lambda _node_id: None,
        )
        for _ in range(40):
            absent.start_probes({"w1": 0.0}, group)
            clock.advance(0.25)

    assert len(scans) == 2
