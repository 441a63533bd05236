"""Members that run as processes with mutual TLS form a cluster, and survive a kill."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.consensus.cluster import RequestFailed, is_leader, running_cluster, write
from tests.support.waiting import until


async def test_single_member_keeps_its_data_after_a_kill(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 1) as cluster:
        (node,) = cluster.nodes
        await write([node], "a", 7)
        node.kill()
        node.start()
        await until(lambda: is_leader(node), "it to lead again")

        assert (await node.request("read", key="a"))["value"] == 7


async def test_every_member_reads_the_latest_write(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        for value in range(1, 20):
            await write(cluster.nodes, "a", value)
            for node in cluster.nodes:
                assert value == (await node.request("read", key="a"))["value"]


async def test_follower_refuses_writes_and_names_the_leader(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        follower = (await cluster.followers())[0]

        with pytest.raises(RequestFailed, match="NotLeader"):
            await follower.request("write", key="a", value=1)

        status = await follower.status()
        assert status is not None
        assert leader.address == status["leader"]
