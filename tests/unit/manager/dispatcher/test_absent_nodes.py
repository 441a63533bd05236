"""The leader's probes of nodes without a session."""

import asyncio

import pytest
from msgspec.structs import replace

from manager.dispatcher import absent_nodes
from manager.health.core.reports import HealthReports
from manager.overload.monitor import LoadMonitor
from manager.state.objects.cluster import ClusterWireGuard
from manager.state.objects.node import Node, NodeWireGuard
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.nodes import NodeStatus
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


@pytest.mark.parametrize(
    ("phase", "wireguard", "expected"),
    [
        (WireGuardPhase.PREPARING, NodeWireGuard(address="251.0.0.2"), ["192.168.1.5"]),
        (WireGuardPhase.ON, NodeWireGuard(address="251.0.0.2"), ["251.0.0.2"]),
        (WireGuardPhase.ON, None, []),
    ],
)
async def test_private_address_is_not_probed_once_wireguard_is_on(phase, wireguard, expected):
    """Another machine may have that address in the leader's network."""
    clock, probed = FakeClock(), []

    async def is_host_up(address):
        probed.append(address)
        return True

    def set_phase(tx):
        (stored,) = tx.clusters
        tx.clusters.update(replace(stored, wireguard=ClusterWireGuard(phase=phase)))

    async with small_cluster(workers=0) as cluster:
        await cluster.store.update(set_phase)
        meter, reports = LoadMonitor(clock).meter, HealthReports()
        absent = absent_nodes.AbsentNodes(
            cluster.store, meter, reports, is_host_up, clock.now_s, lambda _node_id: None
        )
        node = Node(id="w1", status=NodeStatus(Addr="192.168.1.5"), wireguard=wireguard)

        assert await absent.is_still_running(node) == bool(expected)

    assert probed == expected
