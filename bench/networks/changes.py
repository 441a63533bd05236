"""Measure how long a change takes from the managers' store to a node's kernel.

The store, control loop, wire format, VXLAN, bridges and nftables are real; no containers run, and
the log commits immediately. A task on a large network is removed from its service and added again,
while several sandboxes on the node use all services. CPU time covers both manager and node.
"""

from __future__ import annotations

import asyncio
import os
import statistics
import time
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from ipaddress import ip_address
from typing import Any

from msgspec.structs import replace

from agent.overlay.engine_overlay import EngineOverlay
from agent.overlay.sync import OverlaySync
from bench.managers.store import Cluster, Report
from engine.overlay.ports.overlay import NftTransaction
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.overlay_messages import split_update
from manager.dispatcher.overlays import OverlayLoop
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.node_status import Registration
from protos.overlay import from_wire
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.types.cluster_networks import (
    ClusterIPAMConfig,
    Endpoint,
    EndpointVirtualIP,
    IPAMOptions,
    NetworkAttachmentConfig,
    NetworkSpec,
)
from skep.api.types.networking.overlay import OverlayUpdate
from skep.api.types.nodes import NodeDescription
from skep.api.types.objects import Driver
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.clock import SystemClock
from tests.integration.node.overlay_harness import OverlayNode, overlay_nodes

_TASKS_PER_SERVICE = 10
_SIZES = (5, 50, 500)
_CONTAINERS = 10
_NODES = 20
_ROUNDS = 30
_DATAPLANE_MS, _NFT_MS = 50.0, 10.0
# Limit of the largest size's cost over the smallest's: cost must follow the change, not the size.
_MAX_GROWTH = 2.0
_NET = "benchnetaaaaaaaaaaaaaaaaa"
_SERVICE, _TASK = "s3", "t3-5"
_ATTACHED = [NetworkAttachmentConfig(Target=_NET)]


@dataclass
class Timings:
    """In ms: median time to reach the kernel, median nftables time, and minimum CPU time."""

    latency: float
    nft: float
    cpu: float


def measure_changes(report: Report) -> None:
    """Measure at several sizes."""
    results = {size: asyncio.run(_measure(size)) for size in _SIZES}
    for size, timings in results.items():
        print(f"  {size} services x {_TASKS_PER_SERVICE}: {timings.latency:.1f} ms until "
              f"it is in the tables of {_CONTAINERS} containers, nftables {timings.nft:.2f} ms "
              f"each, CPU {timings.cpu:.1f} ms, load {os.getloadavg()[0]:.1f}")  # fmt: skip
    smallest, largest = results[_SIZES[0]], results[_SIZES[-1]]
    report.add("change until the dataplane has it", largest.latency, "ms",
               _DATAPLANE_MS, least=False)  # fmt: skip
    report.add("its nftables update", largest.nft, "ms", _NFT_MS, least=False)
    report.add("its cost at 500 services over that at 5", largest.cpu / smallest.cpu,
               "ratio", _MAX_GROWTH, least=False)  # fmt: skip


async def _measure(size: int) -> Timings:
    cluster = Cluster()
    with overlay_nodes(1) as (node,):
        try:
            return await _Run(cluster, node, size).measure()
        finally:
            cluster.stop()


class _Run:
    """A cluster with `size` services and one real node."""

    def __init__(self, cluster: Cluster, node: OverlayNode, size: int) -> None:
        self._cluster = cluster
        self._node = node
        self._size = size
        self._nft_s: list[float] = []
        self._targets: set[str] = set()
        self._agent = OverlaySync(
            EngineOverlay(node.overlay), SystemClock(), lambda: "n0", lambda: node.address
        )
        _time_calls(node.overlay.nft, self._nft_s)

    async def measure(self) -> Timings:
        """Return the timings of `_ROUNDS` rounds."""
        await self._fill()
        sessions = AgentSessions("m1", self._cluster.store, SystemClock())
        registration = Registration(
            description=NodeDescription(Hostname="n0"), address=self._node.address
        )
        session_id = await sessions.register("n0", registration)
        loop = OverlayLoop(self._cluster.store, SystemClock(), sessions)
        loop_task = asyncio.ensure_future(loop.run())
        updates = aiter(loop.changes("n0", session_id))
        try:
            await self._deliver_updates(updates, _TASKS_PER_SERVICE)
            for number in range(_CONTAINERS):
                address = str(ip_address("10.20.8.0") + number + 1)
                await asyncio.to_thread(self._node.start, f"t0-{number}", address, net=_NET)
            return await self._run_rounds(updates)
        finally:
            loop_task.cancel()
            await asyncio.gather(loop_task, return_exceptions=True)

    async def _run_rounds(self, updates: AsyncIterator[Any]) -> Timings:
        latencies, nft, cpu = [], [], []
        for number in range(_ROUNDS):
            is_removal = number % 2 == 0
            self._nft_s.clear()
            delivery = asyncio.ensure_future(
                self._deliver_updates(updates, _TASKS_PER_SERVICE - is_removal)
            )
            await asyncio.sleep(0.01)
            start_s, start_cpu_s = time.perf_counter(), time.process_time()
            state = TaskState.SHUTDOWN if is_removal else TaskState.RUNNING
            await self._cluster.store.update(partial(_set_desired_state, state=state))
            await delivery
            latencies.append(time.perf_counter() - start_s)
            cpu.append(time.process_time() - start_cpu_s)
            nft += self._nft_s
        median = statistics.median
        return Timings(*(seconds * 1e3 for seconds in (median(latencies), median(nft), min(cpu))))

    async def _deliver_updates(self, updates: AsyncIterator[Any], targets: int) -> None:
        """Apply updates, via the wire format, until the service has `targets` targets."""
        while len(self._targets) != targets:
            for message in split_update(await anext(updates)):
                received = wire.OverlayMessage.FromString(message.SerializeToString())
                update = from_wire(received)
                await asyncio.to_thread(self._apply, update)
                self._track_targets(update)

    def _track_targets(self, update: OverlayUpdate) -> None:
        for network in update.networks:
            for service in network.services:
                if service.id == _SERVICE:
                    self._targets = set(service.targets)
            for change in network.targets:
                if change.service_id == _SERVICE:
                    self._targets |= change.targets.keys()
                    self._targets -= {*change.removed}

    def _apply(self, update: OverlayUpdate) -> None:
        self._node.run(self._agent.apply_update(update))

    async def _fill(self) -> None:
        network = Network(
            id=_NET,
            spec=NetworkSpec(Name="bench_net", Internal=True),
            driver_state=Driver(
                Name="overlay",
                Options={"com.docker.network.driver.overlay.vxlanid_list": "4100"},
            ),
            ipam=IPAMOptions(Configs=[ClusterIPAMConfig(Subnet="10.20.0.0/16")]),
        )
        objects: list[tuple[str, Any]] = [("networks", network)]
        objects += [("nodes", _node(number, self._node.address)) for number in range(_NODES)]
        for number in range(self._size):
            objects.append(("services", _service(number)))
            objects += [("tasks", _task(number, slot)) for slot in range(_TASKS_PER_SERVICE)]
        await self._cluster.raise_schema()
        await self._cluster.store.batch(_create_change(*entry) for entry in objects)


def _create_change(table: str, item: Any) -> Callable[[Any], None]:
    return lambda tx: getattr(tx, table).create(item)


def _set_desired_state(tx: Any, state: TaskState) -> None:
    tx.tasks.update(replace(tx.tasks.get(_TASK), desired_state=state))


def _node(number: int, address: str) -> Node:
    node_address = address if number == 0 else f"10.231.1.{number}"
    return Node(id=f"n{number}", data_path_address=node_address)


def _service(number: int) -> Service:
    address = f"{ip_address('10.20.0.0') + number + 2}/16"
    return Service(
        id=f"s{number}",
        spec=ServiceSpec(Name=f"svc{number}", TaskTemplate=TaskSpec(Networks=_ATTACHED)),
        endpoint=Endpoint(VirtualIPs=[EndpointVirtualIP(NetworkID=_NET, Addr=address)]),
    )


def _task(service: int, slot: int) -> Task:
    number = service * _TASKS_PER_SERVICE + slot
    address = f"{ip_address('10.20.8.0') + number + 1}/16"
    return Task(
        id=f"t{service}-{slot}",
        service_id=f"s{service}",
        service_name=f"svc{service}",
        slot=slot + 1,
        # The measured node runs the tasks of the first service.
        node_id="n0" if service == 0 else f"n{1 + number % (_NODES - 1)}",
        desired_state=TaskState.RUNNING,
        status=TaskStatus(State=TaskState.RUNNING),
        networks=[TaskNetwork(network_id=_NET, addresses=[address])],
    )


def _time_calls(nft: Any, times_s: list[float]) -> None:
    """Patch `nft` to append the time per sandbox transaction to `times_s`."""
    run_all = nft.run_all

    async def timed(transactions: Sequence[NftTransaction]) -> Any:
        start_s = time.perf_counter()
        failed = await run_all(transactions)
        times_s.append((time.perf_counter() - start_s) / len(transactions))
        return failed

    nft.run_all = timed
