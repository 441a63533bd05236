"""The role loop promotes and demotes nodes."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from msgspec.structs import replace

from manager.nodes.role_loop import RoleLoop
from manager.state.objects.node import Node
from skep.api.errors import Conflict
from skep.api.types.nodes import NodeRole
from tests.fakes.membership import member
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.support.waiting import until


def _loop(cluster: SmallCluster) -> RoleLoop:
    return RoleLoop("m1", cluster.store, cluster.members)


async def _set_desired_role(cluster: SmallCluster, node_id: str, role: str) -> None:
    def update(node: Node) -> Node:
        return replace(node, spec=replace(node.spec, Role=role))

    await cluster.change_node(node_id, update)


async def test_demoted_manager_becomes_a_worker() -> None:
    async with small_cluster(managers=3) as cluster:
        await _set_desired_role(cluster, "m3", "worker")

        await _loop(cluster).reconcile()
        await _loop(cluster).reconcile()

        assert [member.raft_id for member in cluster.members.members] == [1, 2]
        node = cluster.node("m3")
        assert (node.role, node.manager) == (NodeRole.WORKER, None)


async def test_demotion_finishes_even_if_the_node_is_promoted_meanwhile() -> None:
    async with small_cluster(managers=3) as cluster:
        await _set_desired_role(cluster, "m3", "worker")
        cluster.members.on_removal = lambda: _set_desired_role(cluster, "m3", "manager")

        await _loop(cluster).reconcile()

        node = cluster.node("m3")
        assert (node.spec.Role, node.role) == ("manager", NodeRole.WORKER)


async def test_role_stays_while_the_member_cannot_be_removed() -> None:
    async with small_cluster(managers=3) as cluster:
        await _set_desired_role(cluster, "m3", "worker")
        cluster.members.refusal = Conflict("another change is under way")

        await _loop(cluster).reconcile()

        assert NodeRole.MANAGER is cluster.node("m3").role


async def test_promotion_and_joining_show_on_the_node() -> None:
    async with small_cluster(managers=1, workers=1) as cluster:
        running = asyncio.create_task(_loop(cluster).run())
        try:
            await _set_desired_role(cluster, "w1", "manager")
            await until(lambda: cluster.node("w1").role is NodeRole.MANAGER)
            cluster.members.members.append(member(7, "w1"))
            await until(lambda: cluster.node("w1").manager is not None)
        finally:
            running.cancel()
            with suppress(asyncio.CancelledError):
                await running


async def test_demoted_leader_transfers_leadership() -> None:
    async with small_cluster(managers=3) as cluster:
        await _set_desired_role(cluster, "m1", "worker")

        await _loop(cluster).reconcile()

        assert cluster.members.transfers == 1
