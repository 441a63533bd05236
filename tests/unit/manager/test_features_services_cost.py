"""A single change costs the leader's loops a few reads, however large the service and cluster."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any

import pytest
import pytest_asyncio
from msgspec.structs import replace

from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.node_tree import EligibleNodeTree
from manager.services.remove import remove_service
from manager.state.core.table_state import TableState
from manager.state.queries.node_status import mark_down, mark_unknown
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

NODES = 60
REPLICAS = 600  # more than the orchestrator creates in one pass
WEB = spec(replicas(REPLICAS), restart=RestartPolicy(Delay=0))


class LargeCluster:
    """A cluster with a large service. `reads` counts the objects read from the store, by kind."""

    def __init__(self, cluster: ServiceCluster) -> None:
        self.cluster = cluster
        self.reads: Counter[str] = Counter()
        self.service_id = ""

    async def settle(self, condition: Callable[[], bool]) -> None:
        """Run until a condition holds and the loops are idle. Its own reads are not counted."""
        async with asyncio.timeout(120):
            while True:
                before = self.reads.copy()
                self.cluster.advance(0.5)
                for _ in range(20):
                    await asyncio.sleep(0)
                after = self.reads.copy()
                if after == before and condition():
                    self.reads = after
                    return
                self.reads = after

    def count_running(self) -> int:
        """Return the number of the service's running tasks."""
        return len(self.cluster.running(self.service_id))

    async def change(self, service_spec: ServiceSpec) -> None:
        """Update the service, without counting the reads of the operation."""
        reads = self.reads.copy()
        await self.cluster.change(self.service_id, service_spec)
        self.reads = reads


@pytest_asyncio.fixture
async def large(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LargeCluster]:
    get_one, get_all, update_tree = TableState.get, TableState.all, EligibleNodeTree.update

    def count_one(table: TableState[Any], object_id: str) -> Any:
        large.reads[table.table.kind] += 1
        return get_one(table, object_id)

    def count_all(table: TableState[Any]) -> Iterable[Any]:
        large.reads[table.table.kind] += table.size()
        return get_all(table)

    def count_update(tree: EligibleNodeTree, info: NodeInfo) -> None:
        large.reads["scheduler's node"] += 1
        update_tree(tree, info)

    async with service_cluster(workers=NODES) as cluster:
        large = LargeCluster(cluster)
        monkeypatch.setattr(TableState, "get", count_one)
        monkeypatch.setattr(TableState, "all", count_all)
        monkeypatch.setattr(EligibleNodeTree, "update", count_update)
        large.service_id = await cluster.create(WEB)
        await large.settle(lambda: large.count_running() == REPLICAS)
        yield large


async def fail_task(large: LargeCluster) -> None:
    task = large.cluster.running(large.service_id)[0]
    large.reads.clear()
    await large.cluster.agents[task.node_id].report(task.id, TaskState.FAILED)
    await large.settle(lambda: large.count_running() == REPLICAS)


async def test_single_changes_of_a_large_service_read_few_objects(large: LargeCluster) -> None:
    await fail_task(large)  # the scheduler catches up with the deploy
    await fail_task(large)
    reads = {"failure": large.reads}

    for count in (REPLICAS + 1, REPLICAS):
        large.reads = Counter()
        await large.change(replace(WEB, Mode=replicas(count)))
        await large.settle(lambda count=count: large.count_running() == count)
        reads[f"scale to {count}"] = large.reads

    assert max(counts["task"] for counts in reads.values()) < 100, reads
    assert max(counts["node"] + counts["scheduler's node"] for counts in reads.values()) < 20, reads


async def test_change_of_a_node_reads_only_its_tasks(large: LargeCluster) -> None:
    cluster = large.cluster
    agent_id = await cluster.create(replace(spec(GLOBAL), Name="agent"))
    await large.settle(lambda: len(cluster.running(agent_id)) == NODES)

    large.reads.clear()
    await cluster.cluster.change_node("w1", mark_unknown)
    await cluster.agents["w1"].connect()
    await large.settle(lambda: True)
    assert large.reads["task"] < REPLICAS / 4

    large.reads.clear()
    await cluster.cluster.change_node("w2", mark_down)
    await large.settle(
        lambda: sum(task.node_id != "w2" for task in cluster.running(large.service_id)) == REPLICAS
    )
    assert large.reads["task"] < 50 * REPLICAS / NODES


async def test_large_service_is_updated_and_removed_across_leaders(large: LargeCluster) -> None:
    cluster, service_id = large.cluster, large.service_id
    old_ids = {task.id for task in cluster.tasks(service_id)}
    await large.change(spec(replicas(100), "b", update=UpdateConfig(Parallelism=30, Monitor=1)))
    await large.settle(lambda: cluster.service(service_id).update_status is not None)

    await cluster.depose()
    cluster.lead()
    await large.settle(lambda: cluster.service(service_id).update_status.State == "completed")

    running = cluster.running(service_id)
    assert (len({task.slot for task in running}), len(running)) == (100, 100)
    assert old_ids.isdisjoint(task.id for task in running)
    await remove_service(cluster.cluster.env, service_id)
    await large.settle(lambda: service_id not in cluster.store.view().services)


async def test_removed_global_service_loses_its_history_on_a_drained_node(
    large: LargeCluster,
) -> None:
    cluster = large.cluster
    agent_id = await cluster.create(replace(spec(GLOBAL), Name="agent"))
    await large.settle(lambda: len(cluster.running(agent_id)) == NODES)
    await cluster.cluster.change_node(
        "w1", lambda node: replace(node, spec=replace(node.spec, Availability="drain"))
    )
    await large.settle(lambda: len(cluster.running(agent_id)) == NODES - 1)

    await remove_service(cluster.cluster.env, agent_id)

    await large.settle(lambda: agent_id not in cluster.store.view().services)
