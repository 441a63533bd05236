"""No acknowledged write is lost in a crash under load, or on a full or failing disk."""

from __future__ import annotations

import asyncio
import os
import random
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import suppress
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
from tests.consensus.faults import under_load
from tests.support.waiting import until

CONSTANT_SNAPSHOTS: dict[str, Any] = {"snapshot_entries": 8, "trailing_entries": 3}
FATAL_EXIT_CODE = 3


async def kill_all(cluster: ProcessCluster, *options: str) -> None:
    """Kill all members simultaneously, and restart them."""
    for node in cluster.nodes:
        node.signal(signal.SIGKILL)
    for node in cluster.nodes:
        node.kill()
        node.start(*options)
    await cluster.wait_until_formed()


async def test_all_members_killed_during_snapshots_and_compaction(tmp_path: Path) -> None:
    """Every kill interrupts a snapshot or a compaction."""
    rng = random.Random(5)
    async with (
        running_cluster(tmp_path, 3, **CONSTANT_SNAPSHOTS) as cluster,
        under_load(cluster, seed=5) as workload,
    ):
        for _ in range(3):
            await workload.wait_for_operations(rng.randrange(20, 60))
            await kill_all(cluster)


async def test_all_members_killed_during_membership_changes(tmp_path: Path) -> None:
    """A member is removed and rejoins with a new raft ID; the kill may come at any point."""
    rng = random.Random(6)
    async with running_cluster(tmp_path, 3, **CONSTANT_SNAPSHOTS) as cluster:
        leaving = cluster.nodes[-1]
        for round_ in range(1, 4):
            await write(cluster.nodes, "a", round_)
            change = asyncio.create_task(replace_member(cluster, leaving))
            await asyncio.sleep(rng.uniform(0, 1.5))  # interrupt the change at a random point
            change.cancel()
            with suppress(asyncio.CancelledError):
                await change
            remaining = [node for node in cluster.nodes if node is not leaving]
            for node in cluster.nodes:
                node.kill()
            for node in remaining:
                node.start()
            leader = await cluster.leader(*remaining)
            if await is_member(leader, leaving):
                leaving.start("--join", leader.address)
            else:
                delete_log(leaving)
                leaving.start("--join", leader.address)
            await cluster.wait_until_formed()
            for node in cluster.nodes:
                assert round_ == (await node.request("read", key="a"))["value"]


async def replace_member(cluster: ProcessCluster, node: MemberProcess) -> None:
    """Remove a member, and let its node join again."""
    status = await node.status()
    assert status is not None
    others = [other for other in cluster.nodes if other is not node]
    leader = await cluster.leader()
    with suppress(RequestFailed, OSError):
        await leader.request("remove", raft_id=status["raft_id"])
    node.kill()
    delete_log(node)
    node.start("--join", others[0].address)
    await cluster.wait_until_formed()


def delete_log(node: MemberProcess) -> None:
    """Delete a member's log."""
    for file in node.directory.glob("raft.db*"):
        file.unlink()


async def is_member(leader: MemberProcess, node: MemberProcess) -> bool:
    """Return whether the node is in the leader's member list."""
    status = await leader.status()
    assert status is not None
    return any(member["node_id"] == node.name for member in status["members"])


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """Yield a file system of 6 MiB."""
    if os.geteuid() != 0:
        pytest.skip("mounts a file system")
    directory = tmp_path / "node0"
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=6m", "skep-small", directory], check=True)
    try:
        yield directory
    finally:
        subprocess.run(["umount", directory], check=True)


def grow_file_system(directory: Path) -> None:
    """Enlarge the small file system."""
    subprocess.run(["mount", "-o", "remount,size=200m", directory], check=True)


def fail_syncs(pid: int) -> subprocess.Popen[bytes]:
    """Make every further fsync of a process fail; the caller must stop the returned tracer."""
    fault = "inject=fdatasync,fsync:error=EIO"
    options = ["-f", "-qq", "-e", "trace=fdatasync,fsync", "-e", fault, "-o", "/dev/null"]
    return subprocess.Popen(["strace", *options, "-p", str(pid)])


async def test_member_with_a_full_disk_exits_and_the_cluster_continues(
    tmp_path: Path, small_disk: Path
) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        full = cluster.nodes[0]
        assert small_disk == full.directory
        value = 0
        assert full.process is not None
        while full.process.poll() is None:
            value += 1
            with suppress(OSError, RequestFailed):
                await (await cluster.leader()).request(
                    "write", key="a", value=value, ballast=100_000
                )

        assert full.process.returncode == FATAL_EXIT_CODE
        await write(cluster.nodes[1:], "a", 10_000)
        grow_file_system(small_disk)
        full.start()
        await cluster.wait_until_formed()
        assert (await full.request("read", key="a"))["value"] == 10_000


@pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")
async def test_member_whose_fsync_fails_exits_and_the_cluster_continues(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        tracer = fail_syncs(leader.pid)
        try:
            others = [node for node in cluster.nodes if node is not leader]

            async def has_exited() -> bool:
                with suppress(OSError, RequestFailed):
                    await leader.request("write", key="a", value=1)
                assert leader.process is not None
                return leader.process.poll() is not None

            await until(has_exited, "the member to stop")
            await write(others, "a", 2)
        finally:
            tracer.terminate()
            tracer.wait()
        assert leader.process is not None
        assert leader.process.returncode == FATAL_EXIT_CODE
        assert "LogFailed" in leader.read_log()
        leader.start()
        await cluster.wait_until_formed()
        assert (await leader.request("read", key="a"))["value"] == 2


async def test_damaged_log_keeps_the_member_from_starting(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 3) as cluster:
        for value in range(50):
            await write(cluster.nodes, "a", value)
        node = (await cluster.followers())[0]
        node.kill()
        path = node.directory / "raft.db-wal"
        content = bytearray(path.read_bytes())
        content[len(content) // 2] ^= 1
        path.write_bytes(content)

        node.start()
        assert node.process is not None
        assert await asyncio.to_thread(node.process.wait, 20) == FATAL_EXIT_CODE

        assert f"the raft log {node.directory / 'raft.db'} has lost records" in node.read_log()
        assert bytes(content) == path.read_bytes()
        await write(cluster.nodes, "a", 99)


async def test_missing_log_keeps_the_member_from_starting(tmp_path: Path) -> None:
    async with running_cluster(tmp_path, 1) as cluster:
        (node,) = cluster.nodes
        await until(lambda: is_leader(node), "it to lead")
        node.kill()
        delete_log(node)

        node.start()
        assert node.process is not None
        assert await asyncio.to_thread(node.process.wait, 20) == FATAL_EXIT_CODE

        assert "raft.db is missing" in node.read_log()
