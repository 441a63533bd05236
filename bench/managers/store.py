"""`python -m bench.managers.store`: benchmark the managers' store without the raft log and network.

Prints each result with its target, and exits with 1 if a target is missed. Run it on an idle
machine. Memory is measured in a separate process for each kind of cluster, as the growth from
before the store is filled.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import string
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from itertools import cycle, pairwise
from typing import Any

import msgspec
from msgspec.structs import replace

from manager.lifecycle.gc_tuning import tuned_gc
from manager.state.core.entry import Change
from manager.state.core.migrate import SCHEMA
from manager.state.core.tables import NODES, SERVICES, TASKS
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.config import Config
from manager.state.objects.node import Node
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.replicated_store import ReplicatedStore
from skep.api.types.configs import ConfigSpec
from skep.api.types.nodes import NodeDescription
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.process.times import to_api_time
from tests.fakes.proposer import FakeProposer

OBJECTS = 50_000
SERVICE_BODY = """{"Name": "web", "Labels": {"com.example.tier": "front"}, "TaskTemplate": {
"ContainerSpec": {"Image": "nginx:latest@sha256:%s", "Init": false, "DNSConfig": {},
"Env": ["A=1", "B=2"], "Isolation": "default", "StopGracePeriod": 10000000000,
"Mounts": [{"Type": "volume", "Source": "data", "Target": "/data"}]},
"Resources": {"Limits": {}, "Reservations": {}},
"RestartPolicy": {"Condition": "any", "Delay": 5000000000, "MaxAttempts": 0},
"Placement": {"Platforms": [{"Architecture": "amd64", "OS": "linux"}]},
"Networks": [{"Target": "abcdefghijklmnopqrstuvwxy"}], "ForceUpdate": 0, "Runtime": "container"},
"Mode": {"Replicated": {"Replicas": 3}}, "UpdateConfig": {"Parallelism": 1, "Order": "stop-first",
"FailureAction": "pause", "Monitor": 5000000000, "MaxFailureRatio": 0}, "EndpointSpec": {"Mode":
"vip", "Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080}]}}""" % ("0" * 64)

_random = random.Random(7)
_ID_CHARACTERS = ((string.digits + string.ascii_lowercase) * 8).encode()[:256]
_spec_decoder = msgspec.json.Decoder(ServiceSpec)


class Cluster:
    """A store with a fake log that commits immediately."""

    def __init__(self) -> None:
        self.store = ReplicatedStore(time.time_ns)
        self.log = FakeProposer(self.store.apply)
        self.log.keep = False
        self._task = asyncio.create_task(self.store.run(self.log))
        self._stack = ExitStack()
        self._stack.enter_context(tuned_gc(self.store))

    def stop(self) -> None:
        """Stop committing."""
        self._task.cancel()
        self._stack.close()

    async def raise_schema(self) -> None:
        """Use the current schema: under an older one, every write is checked for newer fields."""
        await self.store.update(lambda tx: tx.raise_schema(SCHEMA))

    async def fill(self, *, services: int, tasks: int, nodes: int, files: int) -> None:
        """Create the objects. Tasks are spread over the services; half of `files` are secrets."""
        await self.raise_schema()
        await self._create("services", (_service(number) for number in range(services)))
        await self._create("nodes", (_node(number) for number in range(nodes)))
        owners = list(self.store.view().services)
        await self._create(
            "tasks", (_task(owners[n % services], n // services + 1) for n in range(tasks))
        )
        await self._create("secrets", (_secret(number) for number in range(files // 2)))
        await self._create("configs", (_config(number) for number in range(files // 2)))

    async def _create(self, table: str, items: Any) -> None:
        def create_change(item: Any) -> Change[None]:
            def change(tx: Transaction) -> None:
                getattr(tx, table).create(item)

            return change

        await self.store.batch(create_change(item) for item in items)


def _new_id() -> str:
    return _random.randbytes(25).translate(_ID_CHARACTERS).decode()


def _service(number: int) -> Service:
    return Service(
        id=_new_id(), spec=replace(_spec_decoder.decode(SERVICE_BODY), Name=f"web{number}")
    )


def _node(number: int) -> Node:
    return Node(id=_new_id(), description=NodeDescription(Hostname=f"host{number}"))


def _secret(number: int) -> Secret:
    return Secret(id=_new_id(), spec=SecretSpec(Name=f"secret{number}", Data=b"x" * 40))


def _config(number: int) -> Config:
    return Config(id=_new_id(), spec=ConfigSpec(Name=f"config{number}", Data=b"x" * 400))


def _task(owner: Service, slot: int) -> Task:
    status = TaskStatus(Timestamp=to_api_time(time.time_ns()), Message="created")
    return Task(
        id=_new_id(),
        service_id=owner.id,
        service_name=owner.spec.Name,
        spec=owner.spec.TaskTemplate,
        slot=slot,
        desired_state=TaskState.RUNNING,
        status=status,
    )


def resident_mb() -> float:
    """Return this process's resident memory."""
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def milliseconds(work: Callable[[], object], rounds: int = 9) -> float:
    """Return the minimum time over several rounds, to filter out noise."""
    times = []
    for _ in range(rounds):
        start = time.perf_counter()
        work()
        times.append(time.perf_counter() - start)
    return min(times) * 1e3


class Report:
    """Prints results, and counts missed targets."""

    def __init__(self) -> None:
        self.missed = 0

    def add(self, name: str, value: float, unit: str, target: float, *, least: bool) -> None:
        """Print a value and its target, which is a minimum if `least` and otherwise a maximum."""
        is_met = value >= target if least else value <= target
        self.missed += not is_met
        sign, verdict = (">=" if least else "<="), ("ok" if is_met else "MISSED")
        print(f"{name:44}{value:12,.1f} {unit:10}{sign} {target:<10,g}{verdict}", flush=True)

    def add_info(self, name: str, value: float, unit: str) -> None:
        """Print a value that has no target."""
        print(f"{name:44}{value:12,.1f} {unit}", flush=True)


async def measure_memory(kind: str) -> None:
    """Fill a store in this process and print the growth in MB."""
    before = resident_mb()
    cluster = Cluster()
    if kind == "services":
        await cluster.fill(services=OBJECTS, tasks=0, nodes=0, files=0)
    else:
        await cluster.fill(services=1_000, tasks=OBJECTS - 5_000, nodes=2_000, files=2_000)
    print(resident_mb() - before)
    cluster.stop()


async def measure_tasks(report: Report, count: int) -> None:
    """Measure a task's life up to RUNNING on the leader, on a follower, and in snapshots."""
    cluster = Cluster()
    cluster.log.keep = True
    await cluster.fill(services=count // 1_000, tasks=0, nodes=count // 100, files=0)
    start_s = time.process_time()
    await _run_tasks(cluster.store, count)
    leader_s = time.process_time() - start_s
    report.add("a task on the leader", leader_s / count * 1e6, "CPU µs", 60, least=False)
    cluster.stop()

    follower = ReplicatedStore(time.time_ns)
    with tuned_gc(follower), _measure_cost(report, "on a follower", count, 40):
        for index, data in cluster.log.entries:
            follower.apply(index, data)

    start_s = time.process_time()
    chunks = list(follower.snapshot())
    encode_s = time.process_time() - start_s
    report.add("a task into a snapshot", encode_s / count * 1e6, "CPU µs", 15, least=False)
    restored = ReplicatedStore(time.time_ns)
    with _measure_cost(report, "from a snapshot", count, 25):
        restored.load(chunks)(cluster.log.index)


@contextmanager
def _measure_cost(report: Report, place: str, count: int, target_us: float) -> Iterator[None]:
    """Report the CPU time and the memory that the block takes for each of `count` tasks."""
    before_mb, start_s = resident_mb(), time.process_time()
    yield
    cpu_us = (time.process_time() - start_s) / count * 1e6
    report.add(f"a task {place}", cpu_us, "CPU µs", target_us, least=False)
    report.add("its memory", (resident_mb() - before_mb) / count * 1e6, "bytes", 1_500, least=False)


async def _run_tasks(store: ReplicatedStore, count: int) -> None:
    """Create, assign and start tasks, a service at a time, in changes of a hundred tasks."""
    node_ids = cycle([node.id for node in store.view().nodes])
    services = list(store.view().services)

    def create(tx: Transaction, task: Task) -> None:
        tx.tasks.create(task)

    def assign(tx: Transaction, task: Task) -> None:
        status = TaskStatus(Timestamp=to_api_time(tx.now_ns), State=TaskState.ASSIGNED)
        tx.tasks.update(replace(tx.tasks.require(task.id), node_id=next(node_ids), status=status))

    def start(tx: Transaction, task: Task) -> None:
        status = TaskStatus(
            Timestamp=to_api_time(tx.now_ns - task.slot),
            State=TaskState.RUNNING,
            Message="started",
            ContainerStatus=ContainerStatus(ContainerID=task.id.ljust(64), PID=1_000 + task.slot),
        )
        tx.tasks.update(replace(tx.tasks.require(task.id), status=status, running_ns=tx.now_ns))

    def run_step(step: Any, tasks: Sequence[Task], tx: Transaction) -> None:
        for task in tasks:
            step(tx, task)

    for service in services:
        first = _task(service, 1)
        slots = range(1, count // len(services) + 1)
        tasks = [replace(first, id=_new_id(), slot=slot) for slot in slots]
        chunks = [tasks[offset : offset + 100] for offset in range(0, len(tasks), 100)]
        for step in (create, assign, start):
            await store.batch(partial(run_step, step, chunk) for chunk in chunks)


async def measure_speed(report: Report) -> None:
    """Measure reads, writes and watches at 50,000 objects."""
    cluster = Cluster()
    await cluster.fill(services=1_000, tasks=OBJECTS - 5_000, nodes=2_000, files=2_000)
    view, encode = cluster.store.view(), msgspec.json.encode
    services, ids = list(view.services), [task.id for task in view.tasks]

    def tasks_of_twenty_services() -> object:
        return encode([t for s in services[:22] for t in view.tasks.by(service=s.id)])

    reads: list[tuple[str, Callable[[], object], float]] = [
        ("300 services found and encoded", lambda: encode(list(view.services)[:300]), 5),
        ("990 tasks by service, encoded", tasks_of_twenty_services, 15),
        ("5,000 objects found and encoded", lambda: encode(list(view.tasks)[:5_000]), 150),
    ]
    for name, work, target_ms in reads:
        report.add(name, milliseconds(work), "ms", target_ms, least=False)
    await _measure_changes(report, cluster, ids)
    await _measure_snapshot(report, cluster)
    cluster.stop()


async def _measure_changes(report: Report, cluster: Cluster, ids: Sequence[str]) -> None:
    """Report task changes per second with hundreds of watchers, and the longest stall."""
    nodes = [node.id for node in cluster.store.view().nodes]
    status = TaskStatus(
        State=TaskState.RUNNING,
        Timestamp=to_api_time(time.time_ns()),
        ContainerStatus=ContainerStatus(ContainerID="a" * 64, PID=12),
    )

    def assign_task(number: int) -> Change[None]:
        def change(tx: Transaction) -> None:
            task = tx.tasks.require(ids[number])
            node_id = nodes[number % len(nodes)]
            tx.tasks.update(replace(task, node_id=node_id, status=status))

        return change

    narrow = [cluster.store.watch(WatchFilter(TASKS, keys={"node": node})) for node in nodes[:1000]]
    broad = [
        cluster.store.watch(WatchFilter(TASKS), WatchFilter(SERVICES), WatchFilter(NODES))
        for _ in range(300)
    ]
    start, count = time.process_time(), 20_000
    stall_s = await _longest_stall_s(cluster.store.batch(map(assign_task, range(count))))
    rate = count / (time.process_time() - start)
    report.add("task changes, 1,000 + 300 watchers", rate, "per CPU s", 20_000, least=True)
    report.add("longest stall meanwhile", stall_s * 1e3, "ms", 100, least=False)
    event_count = sum(len(events) for sub in narrow for events in iter(sub.poll, []))
    assert event_count == count / 2, event_count
    for subscription in (*narrow, *broad):
        subscription.close()


async def _measure_snapshot(report: Report, cluster: Cluster) -> None:
    async def encode_in_steps() -> None:
        for _ in cluster.store.snapshot():
            await asyncio.sleep(0)

    start = time.perf_counter()
    stall_s = await _longest_stall_s(encode_in_steps())
    report.add("snapshot", (time.perf_counter() - start) * 1e3, "ms", 5_000, least=False)
    report.add("longest stall meanwhile", stall_s * 1e3, "ms", 100, least=False)
    data = b"".join(cluster.store.snapshot())
    report.add("its size", len(data) / 1e6, "MB", 50, least=False)
    start = time.perf_counter()
    ReplicatedStore(time.time_ns).load([data])(cluster.log.index)
    report.add("restore", time.perf_counter() - start, "s", 5, least=False)


async def _longest_stall_s(work: Any) -> float:
    """Return the longest time for which the event loop was blocked during `work`."""
    ticks = [time.perf_counter()]
    future = asyncio.ensure_future(work)
    while not future.done():
        await asyncio.sleep(0)
        ticks.append(time.perf_counter())
    await future
    return max(after - before for before, after in pairwise(ticks))


def main() -> int:
    """Run everything; 1 when a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, help="measure only the cost of this many tasks")
    parser.add_argument("--memory", help=argparse.SUPPRESS)
    options, report = parser.parse_args(), Report()
    if options.memory:
        asyncio.run(measure_memory(options.memory))
        return 0
    asyncio.run(measure_tasks(report, max(options.tasks or OBJECTS, 1_000)))
    if options.tasks:
        return int(report.missed > 0)
    for kind, target in (("mixed", 300), ("services", 300)):
        command = [sys.executable, "-m", "bench.managers.store", "--memory", kind]
        growth_mb = float(
            subprocess.run(command, check=True, capture_output=True, text=True).stdout
        )
        report.add(f"memory of {OBJECTS:,} objects, {kind}", growth_mb, "MB", target, least=False)
    asyncio.run(measure_speed(report))
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
