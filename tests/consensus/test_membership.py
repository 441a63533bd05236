"""Membership changes: joins, removals that must keep the quorum, and recovery from its loss."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.consensus.cluster import (
    MemberProcess,
    ProcessCluster,
    RequestFailed,
    is_leader,
    running_cluster,
    write,
)
from tests.support.ports import free_port
from tests.support.waiting import until

FREQUENT_SNAPSHOTS: dict[str, Any] = {"snapshot_entries": 100, "trailing_entries": 20}


async def status_of(node: MemberProcess) -> dict[str, Any]:
    """Return a member's status."""
    status = await node.status()
    assert status is not None
    return status


async def join(cluster: ProcessCluster, peer: MemberProcess) -> MemberProcess:
    """Add one more member and wait until all of them are voters."""
    node = cluster.add()
    node.start("--join", peer.address)
    await cluster.wait_until_formed()
    return node


async def test_new_member_gets_a_snapshot_after_compaction(tmp_path: Path) -> None:
    """The existing snapshot does not list the new member, so the leader takes another."""
    async with running_cluster(tmp_path, 1, **FREQUENT_SNAPSHOTS) as cluster:
        (first,) = cluster.nodes
        for value in range(300):
            await first.request("write", key=f"k{value}", value=value)

        async def is_compacted() -> bool:
            return bool((await status_of(first))["first"] > 150)

        await until(is_compacted, "the log to be compacted")
        newcomer = await join(cluster, first)

        assert (await newcomer.request("read", key="k250"))["value"] == 250
        assert (await status_of(newcomer))["snapshot"] > 200


async def test_new_member_may_join_through_a_follower(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        newcomer = await join(cluster, (await cluster.followers())[0])

        await write([await cluster.leader()], "a", 5)
        assert (await newcomer.request("read", key="a"))["value"] == 5


async def test_member_that_lost_its_log_rejoins_with_a_new_raft_id(tmp_path: Path) -> None:
    """The old raft ID is removed first, because the member has forgotten its votes."""
    async with running_cluster(tmp_path, 3) as cluster:
        lost = (await cluster.followers())[0]
        before = (await status_of(lost))["raft_id"]
        lost.kill()
        for file in lost.directory.glob("raft.db*"):
            file.unlink()
        lost.start("--join", (await cluster.leader()).address)
        await cluster.wait_until_formed()

        after = await status_of(lost)
        assert before != after["raft_id"]
        assert len(after["members"]) == 3


async def test_member_that_moved_is_found_at_its_new_address(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        mover = (await cluster.followers())[0]
        mover.kill()
        mover.address = f"127.0.0.1:{free_port()}"
        mover.start()

        async def is_known_everywhere() -> bool:
            for node in cluster.nodes:
                addresses = [member["address"] for member in (await status_of(node))["members"]]
                if mover.address not in addresses:
                    return False
            return True

        await cluster.wait_until_formed()
        await until(is_known_everywhere, "all to know the new address")
        await write(cluster.nodes, "a", 3)
        assert (await mover.request("read", key="a"))["value"] == 3


async def test_removal_that_loses_the_quorum_is_refused(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        dead, other = await cluster.followers()
        dead_id, other_id = [(await status_of(node))["raft_id"] for node in (dead, other)]
        dead.kill()

        async def is_unreachable() -> bool:
            members = (await status_of(leader))["members"]
            return any(m["raft_id"] == dead_id and not m["is_reachable"] for m in members)

        await until(is_unreachable, "the member to be unreachable")
        with pytest.raises(RequestFailed, match="loss of quorum"):
            await leader.request("remove", raft_id=other_id)
        await leader.request("remove", raft_id=dead_id)
        await write([leader], "a", 1)


async def test_last_member_cannot_be_removed(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 1) as cluster:
        (node,) = cluster.nodes
        with pytest.raises(RequestFailed, match="loss of quorum"):
            await node.request("remove", raft_id=(await status_of(node))["raft_id"])


@pytest.mark.parametrize("count", [2, 3])
async def test_leader_can_be_removed_and_another_one_leads(tmp_path: Path, count: int) -> None:
    async with running_cluster(tmp_path, count) as cluster:
        leader = await cluster.leader()
        others = await cluster.followers()
        await write([leader], "a", 1)
        raft_id = (await status_of(leader))["raft_id"]

        with pytest.raises(RequestFailed, match="NotLeader"):
            await leader.request("remove", raft_id=raft_id)
        await (await cluster.leader(*others)).request("remove", raft_id=raft_id)

        await write(others, "a", 2)
        assert count - 1 == len((await status_of(others[0]))["members"])


async def test_force_new_cluster_recovers_from_a_lost_quorum(tmp_path: Path) -> None:
    """The survivor keeps its data, and former members that restart learn of their removal."""
    async with running_cluster(tmp_path, 3, **FREQUENT_SNAPSHOTS) as cluster:
        leader = await cluster.leader()
        for value in range(1, 250):
            await leader.request("write", key="a", value=value)
        survivor, lost, _ = cluster.nodes
        for node in cluster.nodes:
            node.kill()

        survivor.start("--force")
        await until(lambda: is_leader(survivor), "the survivor to lead")
        assert (await survivor.request("read", key="a"))["value"] == 249
        assert len((await status_of(survivor))["members"]) == 1
        lost.start()

        async def is_notified() -> bool:
            status = await lost.status()
            return status is not None and status["removed"]

        await until(is_notified, "the other to be notified")
        await write([survivor], "a", 1000)


async def test_forced_new_cluster_is_joined_by_new_members(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 2) as cluster:
        survivor, lost = cluster.nodes
        await write(cluster.nodes, "a", 1)
        for node in cluster.nodes:
            node.kill()
        survivor.start("--force")
        await until(lambda: is_leader(survivor), "the survivor to lead")

        for file in lost.directory.glob("raft.db*"):
            file.unlink()
        lost.start("--join", survivor.address)
        await cluster.wait_until_formed()

        assert (await lost.request("read", key="a"))["value"] == 1
