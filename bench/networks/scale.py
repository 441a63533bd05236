"""The leader's cost of overlay updates for many nodes, in one process and without gRPC.

Run it as `python -m bench.networks.scale NODES`. Each phase ends when all nodes have confirmed it.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from msgspec.structs import replace

from bench.scale.managers import read_memory_bytes
from manager.allocator.loop import AllocateLoop
from manager.dispatcher.overlay_messages import split_update
from manager.dispatcher.overlays import OverlayLoop
from manager.networks.operations import add_network, new_ingress_network
from manager.state.core.transaction import Transaction
from manager.state.objects.network import Network
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import Registration, mark_ready
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.cluster_networks import (
    ClusterIPAMConfig,
    EndpointSpec,
    IPAMOptions,
    NetworkAttachmentConfig,
    NetworkSpec,
    PortConfig,
)
from skep.api.types.nodes import NodeDescription
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.clock import SystemClock
from skep.process.tasks import cancel
from tests.fakes.small_cluster import small_cluster, worker_node

_TASKS = 100
_PUBLISHED = ServiceSpec(Name="web", EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=80)]))
_ATTACHED = ServiceSpec(
    Name="api", TaskTemplate=TaskSpec(Networks=[NetworkAttachmentConfig(Target="net")])
)


class _NoSessions:
    """Accepts every stream, in place of the agents' sessions."""

    def attach(self, *_: object) -> None:
        pass

    def has(self, _node_id: str) -> bool:
        return False


class _Run:
    def __init__(self, store: ReplicatedStore, node_count: int) -> None:
        self._store = store
        self._node_ids = [f"w{number}" for number in range(node_count)]
        self._loop = OverlayLoop(store, SystemClock(), _NoSessions())  # type: ignore[arg-type] # a fake
        self._sent_bytes = 0

    async def measure(self) -> None:
        subnet = IPAMOptions(Configs=[ClusterIPAMConfig(Subnet="10.64.0.0/16")])
        overlay = Network(id="net", spec=NetworkSpec(Name="net", IPAMOptions=subnet))
        for network in (new_ingress_network(), overlay):
            await self._store.update(partial(add_network, network=network))
        await self._store.batch(partial(_add_node, number=n) for n in range(len(self._node_ids)))
        loops = AllocateLoop(self._store, SystemClock()), self._loop
        running = [asyncio.ensure_future(loop.run()) for loop in loops]
        while not all(node.networks for node in self._store.view().nodes.scan()):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        async with self._phase("all nodes connect"):
            for node_id in self._node_ids:
                running.append(asyncio.ensure_future(self._watch(node_id)))
                await asyncio.sleep(0)
        async with self._phase("a node joins"):
            await self._store.update(partial(_add_node, number=len(self._node_ids)))
        for name, spec in (("published", _PUBLISHED), ("attached", _ATTACHED)):
            async with self._phase(f"{_TASKS} {name} tasks start"):
                task = await self._start_tasks(spec)
            async with self._phase("one of them stops"):
                await self._store.update(partial(_stop_task, task_id=task.id))
        await cancel(*running)

    async def _watch(self, node_id: str) -> None:
        async for update in self._loop.changes(node_id, ""):
            self._sent_bytes += sum(len(part.SerializeToString()) for part in split_update(update))
            self._loop.confirm(node_id, "", update.sequence)
            del update

    async def _start_tasks(self, spec: ServiceSpec) -> Task:
        """Create a service with tasks on as many nodes; return a task once all run."""
        service = Service(id=spec.Name, spec=spec)
        tasks = [
            Task(id=f"{spec.Name}{slot:022}", service_id=service.id, spec=spec.TaskTemplate)
            for slot in range(_TASKS)
        ]
        await self._store.update(
            lambda tx: [tx.services.create(service), *map(tx.tasks.create, tasks)]
        )
        while not all(task.networks for task in self._store.view().tasks.scan()):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await self._store.batch(
            partial(_run_task, task_id=task.id, node_id=node_id)
            for task, node_id in zip(tasks, self._node_ids, strict=False)
        )
        return tasks[0]

    @asynccontextmanager
    async def _phase(self, name: str) -> AsyncIterator[None]:
        self._sent_bytes, start_s, start_bytes = (
            0,
            time.process_time(),
            read_memory_bytes(os.getpid()),
        )
        yield
        await asyncio.sleep(0.1)  # for the allocator
        await self._loop.wait_confirmed()
        count, cpu_ms = len(self._node_ids), 1e3 * (time.process_time() - start_s)
        sent, kept = (
            self._sent_bytes / count,
            (read_memory_bytes(os.getpid()) - start_bytes) / count,
        )
        print(f"{name:28}{cpu_ms:6.0f} ms CPU; a node's bytes: {sent:.0f} sent, {kept:.0f} kept")


def _add_node(tx: Transaction, number: int) -> None:
    address = f"172.20.{number // 250}.{number % 250 + 1}"
    registration = Registration(description=NodeDescription(), address=address)
    tx.nodes.create(mark_ready(worker_node(number), registration))


def _run_task(tx: Transaction, task_id: str, node_id: str) -> None:
    status = TaskStatus(State=TaskState.RUNNING)
    task = tx.tasks.require(task_id)
    tx.tasks.update(replace(task, node_id=node_id, desired_state=status.State, status=status))


def _stop_task(tx: Transaction, task_id: str) -> None:
    tx.tasks.update(replace(tx.tasks.require(task_id), desired_state=TaskState.SHUTDOWN))


async def _measure(node_count: int) -> None:
    async with small_cluster() as cluster:
        await _Run(cluster.store, node_count).measure()


if __name__ == "__main__":
    asyncio.run(_measure(int(sys.argv[1])))
