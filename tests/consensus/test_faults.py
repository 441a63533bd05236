"""Members under faults and load: the history is linearizable, nothing acknowledged is lost."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.consensus.cluster import (
    MemberProcess,
    ProcessCluster,
    RequestFailed,
    running_cluster,
    write,
)
from tests.consensus.faults import kill_all_members, transfer_leadership, under_load
from tests.consensus.workload import Workload
from tests.integration.cluster.lan import Lan
from tests.support.waiting import until

# Small, so that snapshots and compaction happen all the time.
FREQUENT_SNAPSHOTS: dict[str, Any] = {"snapshot_entries": 300, "trailing_entries": 50}


async def kill_leader(cluster: ProcessCluster, workload: Workload) -> None:
    leader = await cluster.leader()
    leader.kill()
    await workload.wait_for_operations(100)
    leader.start()
    await cluster.wait_until_formed()


async def freeze_leader(cluster: ProcessCluster, workload: Workload) -> None:
    """Freeze the leader until another is elected; it resumes as a stale leader."""
    leader = await cluster.leader()
    leader.signal(signal.SIGSTOP)
    try:
        others = [node for node in cluster.nodes if node is not leader]
        await cluster.leader(*others)
        await workload.wait_for_operations(100)
    finally:
        leader.signal(signal.SIGCONT)
    await cluster.wait_until_formed()


async def freeze_follower(cluster: ProcessCluster, workload: Workload) -> None:
    """Freeze a follower until the log is compacted, so that it needs a snapshot."""
    follower = (await cluster.followers())[0]
    follower.signal(signal.SIGSTOP)
    try:
        await workload.wait_for_operations(900)
    finally:
        follower.signal(signal.SIGCONT)
    await cluster.wait_until_formed()


FAULTS = [kill_leader, kill_all_members, freeze_leader, freeze_follower, transfer_leadership]
Fault = Callable[[ProcessCluster, Workload], Awaitable[None]]


@pytest.mark.parametrize("fault", FAULTS)
async def test_history_is_linearizable_under(tmp_path: Path, fault: Fault) -> None:
    async with (
        running_cluster(tmp_path, 3, **FREQUENT_SNAPSHOTS) as cluster,
        under_load(cluster, seed=1) as workload,
    ):
        await fault(cluster, workload)


async def test_five_members_survive_the_loss_of_two(tmp_path: Path) -> None:
    async with (
        running_cluster(tmp_path, 5, **FREQUENT_SNAPSHOTS) as cluster,
        under_load(cluster, seed=2) as workload,
    ):
        victims = [await cluster.leader(), (await cluster.followers())[0]]
        for victim in victims:
            victim.kill()
        await workload.wait_for_operations(100)
        for victim in victims:
            victim.start()
        await cluster.wait_until_formed()


@pytest.mark.parametrize("count", [3, 5])
async def test_killed_leader_is_replaced(tmp_path: Path, count: int) -> None:
    async with running_cluster(tmp_path, count) as cluster:
        leader = await cluster.leader()
        others = [node for node in cluster.nodes if node is not leader]
        await write([leader], "a", 1)
        before = await term_of(leader)
        leader.kill()

        await write(others, "a", 2)

        assert max([await term_of(node) for node in others]) > before


async def test_load_alone_causes_no_election(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3, **FREQUENT_SNAPSHOTS) as cluster:
        before = await term_of(cluster.nodes[0])
        async with under_load(cluster, seed=3, clients=16) as workload:
            await workload.wait_for_operations(3000)

        assert before == await term_of(cluster.nodes[0])


async def term_of(node: MemberProcess) -> int:
    status = await node.status()
    assert status is not None
    term: int = status["term"]
    return term


async def test_without_quorum_requests_fail_and_do_not_hang(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        for node in await cluster.followers():
            node.kill()

        for op in ({"op": "write", "key": "a", "value": 1}, {"op": "read", "key": "a"}):
            with pytest.raises(RequestFailed):
                await leader.request(**op)

        async def has_stepped_down() -> bool:
            status = await leader.status()
            return status is not None and status["leader"] is None

        await until(has_stepped_down, "the isolated leader to step down")
        with pytest.raises(RequestFailed, match="NoLeader"):
            await leader.request("read", key="a")
        with pytest.raises(RequestFailed, match="NotLeader"):
            await leader.request("write", key="a", value=1)


@pytest.fixture
def lan() -> Iterator[Lan]:
    """Yield a network of three hosts."""
    if os.geteuid() != 0:
        pytest.skip("makes network namespaces")
    network = Lan(f"raft{os.getpid()}", 3)
    network.build()
    try:
        yield network
    finally:
        network.destroy()


async def test_history_is_linearizable_under_partitions(tmp_path: Path, lan: Lan) -> None:
    """Partition the leader in both directions, then in each single direction."""
    async with (
        running_cluster(tmp_path, 3, lan, **FREQUENT_SNAPSHOTS) as cluster,
        under_load(cluster, seed=4) as workload,
    ):
        for direction in ("both", "out", "in"):
            leader = await cluster.leader()
            number = cluster.nodes.index(leader)
            others = [index for index in range(3) if index != number]
            if direction == "both":
                lan.partition(number)
            elif direction == "out":
                lan.cut(number, to=others)
            else:
                lan.cut(*others, to=[number])
            await cluster.leader(*(cluster.nodes[index] for index in others))
            await workload.wait_for_operations(100)
            lan.heal()
            await cluster.wait_until_formed()
