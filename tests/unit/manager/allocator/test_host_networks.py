"""The leader stores the nodes' networks, and tells all nodes of blocks and narrow links."""

from __future__ import annotations

import asyncio

from msgspec.structs import replace

from manager.allocator.host_networks import HostNetworkRecords
from manager.monitoring.overview.core.networks import check_subnets
from manager.networks.operations import create_network
from manager.state.core.tables import NODES
from manager.state.core.watch import WatchFilter
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.networks import IPAM, IPAMConfig, NetworkCreateRequest
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.small_cluster import SmallCluster, small_cluster, worker_node
from tests.support.waiting import until
from tests.unit.manager.dispatcher.harness import ARRIVAL, session_harness

NETWORKS = HostNetworks(subnets=("10.0.0.0/16",))


async def test_explicit_subnet_that_overlaps_gets_a_warning_and_a_finding() -> None:
    async with session_harness() as harness:
        await harness.sessions.register("w1", replace(ARRIVAL, host_networks=NETWORKS))
        env, ipam = harness.cluster.env, IPAM(Config=[IPAMConfig(Subnet="10.0.5.0/24")])

        automatic = await create_network(env, NetworkCreateRequest(Name="a", Driver="overlay"))
        explicit = await create_network(
            env, NetworkCreateRequest(Name="b", Driver="overlay", IPAM=ipam)
        )

        assert automatic.Warning == ""
        assert "10.0.5.0/24 overlaps 10.0.0.0/16 of the node fresh" in explicit.Warning
        assert [finding.Name for finding in check_subnets(env.store.view())] == ["b"]


async def test_networks_are_stored_once_all_managers_are_upgraded() -> None:
    cluster, clock = SmallCluster(), FakeClock()
    store, records = cluster.store, HostNetworkRecords(cluster.store, clock)
    tasks = [asyncio.create_task(store.run(cluster.log))]
    try:
        await store.update(lambda tx: tx.raise_schema(3))
        await store.update(lambda tx: tx.nodes.create(worker_node(1)))
        tasks.append(asyncio.create_task(records.store_after_upgrade()))
        await store.update(lambda tx: records.record(tx, "w1", NETWORKS))
        assert cluster.node("w1").host_networks is None

        await store.update(lambda tx: tx.raise_schema(4))
        clock.advance(1)

        await until(lambda: cluster.node("w1").host_networks == NETWORKS)
    finally:
        await cancel(*tasks)


async def test_sessions_name_the_blocks_of_the_nodes() -> None:
    async with session_harness() as harness:
        sessions = harness.sessions

        def list_blocks() -> tuple[str, ...]:
            return sessions.build_session_info("m1", "any").cluster.node_blocks

        await sessions.register("w1", replace(ARRIVAL, address="172.18.4.2"))
        await until(lambda: "172.18.4.0/24" in list_blocks())

        await sessions.register("w1", replace(ARRIVAL, address="172.19.4.2"))
        await until(lambda: "172.18.4.0/24" not in list_blocks())


async def test_removed_node_wakes_all_sessions_only_if_its_block_is_gone() -> None:
    async with small_cluster(workers=2) as cluster:
        store, records = cluster.store, HostNetworkRecords(cluster.store, FakeClock())
        assert records.node_blocks == ("10.0.0.0/23",)
        results = []

        with store.watch(WatchFilter(NODES)) as changes:
            for node_id in ("w1", "w2"):
                await store.update(lambda tx, node_id=node_id: tx.nodes.remove(node_id))
                results.append(records.update_node_blocks(await anext(changes)))

        assert (results, records.node_blocks) == ([False, True], ("10.0.0.0/24",))


async def test_narrowest_link_is_shared_while_its_node_has_a_session() -> None:
    async with session_harness(workers=2) as harness:
        sessions = harness.sessions
        for node_id, link_mtu in (("w1", 1400), ("w2", 1420)):
            await sessions.register(node_id, ARRIVAL)
            sessions.record_link_mtu(node_id, link_mtu)
        assert sessions.build_session_info("m1", "any").cluster.link_mtu == 1400

        await sessions.leave("w1")

        assert sessions.build_session_info("m1", "any").cluster.link_mtu == 1420
