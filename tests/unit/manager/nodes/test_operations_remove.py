"""Remove nodes."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.nodes.operations import remove_node
from manager.state.objects.node import Node
from skep.api.cluster_errors import ManagerNotDemoted, NodeNotDown
from tests.fakes.small_cluster import small_cluster


async def test_node_that_is_up_is_removed_by_force_only() -> None:
    async with small_cluster(workers=1) as cluster:
        with pytest.raises(NodeNotDown):
            await remove_node(cluster.env, "w1", force=False)

        await remove_node(cluster.env, "w1", force=True)

        assert "w1" not in cluster.store.view().nodes


async def test_certificate_of_a_removed_node_is_revoked_until_it_expires() -> None:
    """Otherwise the removed node could reconnect with it."""
    async with small_cluster(workers=2) as cluster:
        await remove_node(cluster.env, "w1", force=True)
        [swarm] = cluster.store.view().clusters
        assert cluster.now_ns + 90 * 86400 * 10**9 < swarm.removed_nodes["w1"]

        cluster.now_ns = swarm.removed_nodes["w1"] + 1
        await remove_node(cluster.env, "w2", force=True)

        [swarm] = cluster.store.view().clusters
        assert [*swarm.removed_nodes] == ["w2"]


@pytest.mark.parametrize("force", [False, True])
async def test_manager_is_never_removed(force: bool) -> None:
    async with small_cluster(managers=3) as cluster:
        with pytest.raises(ManagerNotDemoted):
            await remove_node(cluster.env, "m2", force=force)


async def test_node_that_is_down_is_removed() -> None:
    async with small_cluster(workers=1) as cluster:

        def down(node: Node) -> Node:
            return replace(node, status=replace(node.status, State="down"))

        await cluster.change_node("w1", down)

        await remove_node(cluster.env, "w1", force=False)

        assert "w1" not in cluster.store.view().nodes
