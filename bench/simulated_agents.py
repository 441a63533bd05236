"""Simulated agents: real certificates and gRPC, but no containers.

They share the machine with the manager under test, so they do minimal work: they decode only an
assignment's task ID and desired state, and report tasks in batches. The heartbeats of a node with
tasks carry constant samples.

`python -m bench.simulated_agents ADDRESS TOKEN COUNT` prints a line when all are registered, and
runs until its standard input closes. SIGUSR1 switches the samples off, and SIGUSR2 on again.
"""

from __future__ import annotations

import asyncio
import random
import signal
import sys
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass

import grpc.aio
import msgspec
import uvloop

from agent.adapters.assignments_wire import to_wire
from api.types.nodes import EngineDescription, NodeDescription, Platform
from api.types.resources import ResourceObject
from api.types.tasks import TaskState, TaskStatus
from api.types.usage import Usage, UsageReport, UsageSample
from pki.certificates import new_csr
from pki.channels import Credentials, open_channel
from pki.join_channel import open_join_channel
from pki.keys import key_to_pem, new_key
from pki.tokens import parse_join_token
from protos.skep.v1 import dispatcher_pb2 as wire
from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest
from protos.skep.v1.ca_pb2_grpc import CAStub
from protos.skep.v1.dispatcher_pb2_grpc import DispatcherStub
from protos.usage import to_wire as usage_to_wire

_MAX_CONCURRENT_JOINS = 20
_PAUSE_S = 0.02
# The simulated start time of a container.
_START_S = 0.1
_RUNNING = wire.ApiValue(
    version=1, msgpack=msgspec.msgpack.encode(TaskStatus(State=TaskState.RUNNING))
)
_SHUTDOWN = wire.ApiValue(
    version=1, msgpack=msgspec.msgpack.encode(TaskStatus(State=TaskState.SHUTDOWN))
)
_SAMPLE = UsageSample(Usage(0.25, 100e6, 20e3, 50e3), window_s=4.5)


class _SessionEnded(Exception):
    """The manager ended the session."""


class _TaskSummary(msgspec.Struct, frozen=True, gc=False):
    """The fields of an AssignedTask that the simulation needs."""

    ID: str
    DesiredState: TaskState = TaskState.RUNNING


_is_usage_paused = asyncio.Event()
_task_decoder = msgspec.msgpack.Decoder(_TaskSummary)


@dataclass
class Counts:
    """Totals over all agents."""

    running: int = 0
    sessions_lost: int = 0


class SimulatedAgent:
    """A node that registers, sends heartbeats, and reports its tasks as running."""

    def __init__(
        self,
        number: int,
        address: str,
        credentials: Credentials,
        join_slots: asyncio.Semaphore,
        counts: Counts,
    ) -> None:
        self._join_slots = join_slots
        self._counts = counts
        self.registered = asyncio.Event()
        self._number = number
        self._stub = DispatcherStub(open_channel(address, credentials))
        self._pending: dict[str, wire.ApiValue] = {}
        self._has_pending = asyncio.Event()
        self._running: set[str] = set()
        self._usage: wire.UsageReport | None = None

    async def run(self) -> None:
        """Run until cancelled, and register again whenever the session ends."""
        while True:
            try:
                await self._run_session()
            except* (grpc.aio.AioRpcError, _SessionEnded):
                self._counts.sessions_lost += 1
                await asyncio.sleep(random.uniform(0.1, 0.5))

    async def _run_session(self) -> None:
        description = NodeDescription(
            Hostname=f"node{self._number}",
            Platform=Platform("x86_64", "linux"),
            Resources=ResourceObject(NanoCPUs=8 * 10**9, MemoryBytes=16 << 30),
            Engine=EngineDescription(EngineVersion="28.0.0"),
        )
        request = wire.SessionRequest(description=to_wire(description), address="127.0.0.1")
        messages, first = await self._register(request)
        self.registered.set()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._read_session(messages))
            group.create_task(
                self._send_heartbeats(first.session_id, first.heartbeat_period_ms / 1000)
            )
            group.create_task(self._watch_assignments(first.session_id))
            group.create_task(self._report_statuses(first.session_id))

    async def _register(
        self, request: wire.SessionRequest
    ) -> tuple[AsyncIterator[wire.SessionMessage], wire.SessionMessage]:
        """Open a session, retrying while the manager is busy; return it and its first message."""
        while True:
            try:
                async with self._join_slots:
                    messages = aiter(self._stub.Session(request))
                    return messages, await anext(messages)
            except grpc.aio.AioRpcError as error:
                if error.code() is not grpc.StatusCode.UNAVAILABLE:
                    raise
                await asyncio.sleep(random.uniform(0.1, 0.5))

    async def _read_session(self, messages: AsyncIterator[wire.SessionMessage]) -> None:
        async for _ in messages:
            pass
        raise _SessionEnded

    async def _send_heartbeats(self, session_id: str, period_s: float) -> None:
        while True:
            await asyncio.sleep(period_s * random.uniform(0.8, 1))
            usage = None if _is_usage_paused.is_set() else self._usage
            request = wire.HeartbeatRequest(session_id=session_id, usage=usage)
            response = await self._stub.Heartbeat(request)
            period_s = response.period_ms / 1000

    async def _watch_assignments(self, session_id: str) -> None:
        async for message in self._stub.Assignments(wire.AssignmentsRequest(session_id=session_id)):
            for item in message.set:
                if item.key.kind == wire.ASSIGNMENT_KIND_TASK:
                    task = _task_decoder.decode(item.value.msgpack)
                    should_run = task.DesiredState <= TaskState.COMPLETE
                    self._pending[task.ID] = _RUNNING if should_run else _SHUTDOWN
            if self._pending:
                self._has_pending.set()

    async def _report_statuses(self, session_id: str) -> None:
        while True:
            await self._has_pending.wait()
            await asyncio.sleep(_START_S)
            self._has_pending.clear()
            reports: Mapping[str, wire.ApiValue] = self._pending
            self._pending = {}
            updates = [
                wire.TaskStatusUpdate(task_id=task_id, status=status)
                for task_id, status in reports.items()
            ]
            await self._stub.UpdateTaskStatus(
                wire.UpdateTaskStatusRequest(session_id=session_id, updates=updates)
            )
            self._counts.running += sum(status is _RUNNING for status in reports.values())
            self._update_usage(reports)

    def _update_usage(self, reports: Mapping[str, wire.ApiValue]) -> None:
        self._running.difference_update(reports)
        self._running.update(task_id for task_id, status in reports.items() if status is _RUNNING)
        samples = dict.fromkeys(self._running, _SAMPLE)
        self._usage = usage_to_wire(UsageReport(node=_SAMPLE, tasks=samples))


async def _join(address: str, text: str, count: int) -> list[Credentials]:
    """Join `count` nodes, and return their credentials."""
    token = parse_join_token(text)
    join_slots = asyncio.Semaphore(_MAX_CONCURRENT_JOINS)
    async with open_join_channel(address, token) as channel:

        async def join_node() -> Credentials:
            key = new_key()
            request = IssueNodeCertificateRequest(signing_request=new_csr(key), token=text)
            async with join_slots:
                issued = await CAStub(channel).IssueNodeCertificate(request, timeout=60)
            return Credentials(roots=issued.roots, chain=issued.chain, key=key_to_pem(key))

        return list(await asyncio.gather(*(join_node() for _ in range(count))))


async def main(address: str, token: str, count: int) -> None:
    """Register all agents, and print progress until standard input closes."""
    join_slots = asyncio.Semaphore(_MAX_CONCURRENT_JOINS)
    counts = Counts()
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, _is_usage_paused.set)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, _is_usage_paused.clear)
    agents = [
        SimulatedAgent(number, address, credentials, join_slots, counts)
        for number, credentials in enumerate(await _join(address, token, count))
    ]
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(agent.run()) for agent in agents]
        for agent in agents:
            await agent.registered.wait()
        print("registered", flush=True)
        tasks.append(group.create_task(_print_progress(counts)))
        await asyncio.to_thread(sys.stdin.read)
        for task in tasks:
            task.cancel()


async def _print_progress(counts: Counts) -> None:
    """Print how many tasks were reported as running, and how many sessions were lost."""
    last = ""
    while True:
        line = f"{counts.running} {counts.sessions_lost}"
        if line != last:
            print(line, flush=True)
            last = line
        await asyncio.sleep(_PAUSE_S)


if __name__ == "__main__":
    uvloop.run(main(sys.argv[1], sys.argv[2], int(sys.argv[3])))
