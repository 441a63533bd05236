"""Faults to inject into a cluster of members under load."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from tests.consensus.cluster import ProcessCluster, RequestFailed
from tests.consensus.workload import Workload
from tests.sim.linearizability import check


@asynccontextmanager
async def under_load(
    cluster: ProcessCluster, seed: int, clients: int = 6
) -> AsyncIterator[Workload]:
    """Run clients during the block; then check linearizability and that all members agree."""
    workload = Workload(cluster.nodes, clients=clients, registers=4, seed=seed)
    async with asyncio.TaskGroup() as group:
        group.create_task(workload.run())
        try:
            await workload.wait_for_operations(50)
            yield workload
            await workload.wait_for_operations(50)
        finally:
            workload.stop()
    assert check(workload.history) is None, workload.outcomes
    for key in ("r0", "r1", "r2", "r3"):
        values = [(await node.request("read", key=key))["value"] for node in cluster.nodes]
        assert len(set(values)) == 1, values


async def kill_all_members(cluster: ProcessCluster, workload: Workload) -> None:
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()
    await cluster.wait_until_formed()


async def transfer_leadership(cluster: ProcessCluster, workload: Workload) -> None:
    for _ in range(3):
        leader = await cluster.leader()
        with suppress(RequestFailed):  # no follower was sufficiently up to date
            await leader.request("transfer")
        await workload.wait_for_operations(20)
