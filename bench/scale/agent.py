"""A simulated agent: a real certificate, the real session and all of its streams, but no engine.

Thousands share the machine with the managers under test, so they decode only a task's ID and
desired state, and report each task once, when it runs or has stopped. For the same reason they use
the managers' gRPC client and do not verify a manager's certificate, unless `uses_grpcio` is set.
"""

from __future__ import annotations

import asyncio
import random
import ssl
import time
from collections.abc import Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, cast

import msgspec

from agent.adapters.dispatcher_client import GrpcDispatchers
from agent.core.manager_link import ManagerPeers
from agent.ports.dispatcher import DispatcherClient, SessionClosed, SessionMessage, SessionRequest
from agent.swarm.session import ManagerSession, SessionEnv
from bench.scale.traffic import SimulatedGateway
from protos.errors import translate_rpc_errors
from protos.skep.v1 import dispatcher_pb2 as wire
from protos.skep.v1.overlay_pb2 import OverlayRequest
from skep.api.errors import Overloaded, SkepError
from skep.api.types.gateway import GatewayReport
from skep.api.types.nodes import EngineDescription, NodeDescription, Platform
from skep.api.types.resources import ResourceObject
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.api.wire_version import VERSION, build_version_plugins
from skep.pki.certificates import MANAGER_NAME, tls_info
from skep.pki.channels import SESSION_PING_INTERVAL_S, Credentials, open_session_channel
from skep.pki.ssl_context import load_credentials
from skep.process.clock import SystemClock
from skep.transport.any_stub import AnyStub
from skep.transport.channel import Channel

_CONTAINER_START_S = 0.1
_CONNECTS_PER_TURN = 64
_SAMPLE = wire.UsageSample(
    window_s=4.5,
    cpu_cores=0.25,
    memory_bytes=100e6,
    receive_bytes_per_s=20e3,
    transmit_bytes_per_s=50e3,
)
_STOPPED = msgspec.msgpack.encode(TaskStatus(State=TaskState.SHUTDOWN, Message="shutdown"))


class _Task(msgspec.Struct, frozen=True, gc=False):
    """The fields of an AssignedTask that the simulation needs."""

    ID: str
    DesiredState: TaskState = TaskState.RUNNING


_task_decoder = msgspec.msgpack.Decoder(_Task)


class Counts(msgspec.Struct):
    """Totals over all agents.

    A session counts once its assignments have arrived, and a task once its report is stored.
    """

    sessions: int = 0
    sessions_lost: int = 0
    tasks_started: int = 0
    tasks_stopped: int = 0
    last_error: str = ""


@dataclass
class Shared:
    """The state that all agents of a process share."""

    counts: Counts
    uses_grpcio: bool = False
    sends_samples: bool = True
    connect_slots: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(_CONNECTS_PER_TURN)
    )


class SimulatedAgent:
    """A node that follows the leader, and reports its tasks as running."""

    def __init__(self, number: int, address: str, credentials: Credentials, shared: Shared) -> None:
        self._number = number
        self._peers = ManagerPeers().with_address("", address)
        self._credentials = credentials
        self._tls_context = _build_tls_context(credentials)
        self._tls_info = tls_info(credentials.roots)
        self._shared = shared
        self._has_session = False
        self._running: set[str] = set()
        # Whether each task with an unreported change should run.
        self._unreported: dict[str, bool] = {}
        self._has_unreported = asyncio.Event()
        self._usage = wire.UsageReport(node=_SAMPLE)
        self._sampled_s = self._usage_period_s = 0.0
        self.gateway: SimulatedGateway | None = None

    async def run(self) -> None:
        """Keep a session until cancelled."""
        env = SessionEnv(
            dispatchers=GrpcDispatchers(self._open_channel),
            clock=SystemClock(),
            random=random.random,
            credentials=lambda: self._credentials,
            credentials_changed=_wait_forever,
            build_request=self._build_request,
            on_message=self._ignore_message,
            on_session_lost=self._record_error,
            session_loops=self._list_session_loops,
            send_heartbeat=self._send_heartbeat,
        )
        await ManagerSession(env, self._peers).run()

    def _open_channel(self, address: str, credentials: Credentials) -> Any:
        return (
            open_session_channel(address, credentials)
            if self._shared.uses_grpcio
            else Channel(address, self._tls_context, MANAGER_NAME, SESSION_PING_INTERVAL_S)
        )

    async def _build_request(self, previous_session_id: str) -> SessionRequest:
        # Agents connect as fast as this process can follow. All at once, they would time out
        # waiting for each other, which separate hosts never do.
        if not self._has_session:
            async with self._shared.connect_slots:
                await asyncio.sleep(0)
        description = NodeDescription(
            Hostname=f"node{self._number}",
            Platform=Platform("x86_64", "linux"),
            Resources=ResourceObject(NanoCPUs=8 * 10**9, MemoryBytes=16 << 30),
            Engine=EngineDescription(EngineVersion="0.3.0", Plugins=list(build_version_plugins())),
            TLSInfo=self._tls_info,
        )
        return SessionRequest(
            description=description,
            previous_session_id=previous_session_id,
            address="127.0.0.1",
            data_path_address=f"127.1.{self._number // 250}.{self._number % 250 + 1}",
        )

    async def _ignore_message(self, _message: SessionMessage) -> None:
        pass

    def _record_error(self, error: SkepError) -> None:
        self._shared.counts.last_error = error.message

    def _list_session_loops(
        self, client: DispatcherClient, session_id: str
    ) -> list[Coroutine[Any, Any, None]]:
        self._sampled_s = time.monotonic()  # a real agent takes its baseline now
        # The simulation decodes less than the real client does, so it needs that client's channel.
        self._channel = cast("Any", client)._channel  # noqa: SLF001
        self._dispatcher = AnyStub(self._channel, "skep.v1.Dispatcher")
        loops = [
            self._watch_assignments(session_id),
            self._report_statuses(session_id),
            self._watch_overlays(client, session_id),
            self._listen_for_orders(client, session_id),
        ]
        return [_translate_errors(loop) for loop in loops] if self._shared.uses_grpcio else loops

    async def _send_heartbeat(
        self, _client: DispatcherClient, session_id: str, timeout_s: float
    ) -> float:
        usage = self._usage if self._shared.sends_samples else None
        if usage is not None and time.monotonic() - self._sampled_s < self._usage_period_s:
            usage = wire.UsageReport()
        else:
            self._sampled_s = time.monotonic()
        request = wire.HeartbeatRequest(session_id=session_id, usage=usage)
        if self.gateway is not None:
            request.traffic.extend(self.gateway.take_report())
        with translate_rpc_errors():
            response = await self._dispatcher.Heartbeat(request, timeout=timeout_s)
        self._usage_period_s = response.usage_period_ms / 1000
        if self.gateway is not None:
            self.gateway.task_period_s = response.task_traffic_period_ms / 1000
        return response.period_ms / 1000

    async def _watch_assignments(self, session_id: str) -> None:
        counts = self._shared.counts
        call = self._dispatcher.Assignments(
            wire.AssignmentsRequest(session_id=session_id, version=VERSION)
        )
        try:
            async for message in call:
                self._apply_assignments(message)
                counts.sessions += not self._has_session
                self._has_session = True
        finally:
            counts.sessions -= self._has_session
            counts.sessions_lost += self._has_session
            self._has_session = False
            call.cancel()
        raise SessionClosed

    def _apply_assignments(self, message: wire.AssignmentsMessage) -> None:
        running, complete = TaskState.RUNNING, TaskState.COMPLETE
        for task in map(_task_decoder.decode, message.tasks):
            if task.DesiredState > complete:
                self._unreported[task.ID] = False
            elif task.DesiredState >= running and task.ID not in self._running:
                self._unreported[task.ID] = True
        if self._unreported:
            self._has_unreported.set()

    async def _report_statuses(self, session_id: str) -> None:
        while True:
            if not self._unreported:
                self._has_unreported.clear()
                await self._has_unreported.wait()
            await asyncio.sleep(_CONTAINER_START_S)
            reports = dict(self._unreported)
            request = wire.UpdateTaskStatusRequest(session_id=session_id)
            for task_id, should_run in reports.items():
                status = request.updates.add(task_id=task_id).status
                status.version = 1
                status.msgpack = _encode_running(task_id) if should_run else _STOPPED
            try:
                await self._dispatcher.UpdateTaskStatus(request)
            except Overloaded as error:
                await asyncio.sleep(error.retry_after_s + random.random())
            else:
                self._record_reports(reports)

    def _record_reports(self, reports: dict[str, bool]) -> None:
        counts = self._shared.counts
        for task_id, should_run in reports.items():
            if self._unreported[task_id] == should_run:
                del self._unreported[task_id]
            if should_run:
                self._running.add(task_id)
                self._add_sample(task_id)
                counts.tasks_started += 1
            elif task_id in self._running:
                self._running.remove(task_id)
                counts.tasks_stopped += 1
        if not all(reports.values()):
            self._usage = wire.UsageReport(node=_SAMPLE)
            for task_id in self._running:
                self._add_sample(task_id)

    def _add_sample(self, task_id: str) -> None:
        self._usage.tasks.append(_SAMPLE)
        self._usage.tasks[-1].task_id = task_id

    async def _watch_overlays(self, client: DispatcherClient, session_id: str) -> None:
        request = OverlayRequest(session_id=session_id, takes_targets=True)
        call = AnyStub(self._channel, "skep.v1.Overlay").Watch(request)
        is_first = True
        try:
            async for message in call:
                if message.has_more:
                    continue
                await client.confirm_overlays(session_id, message.sequence)
                if is_first:
                    await client.keep_attachments(session_id, ())
                    await client.report_gateway(session_id, GatewayReport())
                is_first = False
        finally:
            call.cancel()
        raise SessionClosed

    async def _listen_for_orders(self, client: DispatcherClient, session_id: str) -> None:
        async for _ in client.listen_for_requests(session_id):
            pass
        raise SessionClosed


def _build_tls_context(credentials: Credentials) -> ssl.SSLContext:
    """Return a context that sends what a real agent does: an X25519 key, and no root."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    with suppress(ssl.SSLError):  # Python 3.11.2 lacks the name, but offers that key by default
        context.set_ecdh_curve("X25519")
    context.set_alpn_protocols(["h2"])
    load_credentials(context, credentials)
    return context


async def _translate_errors(loop: Coroutine[Any, Any, None]) -> None:
    with translate_rpc_errors():
        await loop


async def _wait_forever(_credentials: Credentials) -> None:
    await asyncio.Event().wait()


def _encode_running(task_id: str) -> bytes:
    container = ContainerStatus(ContainerID=task_id.encode().hex().ljust(64, "0"), PID=40_000)
    return msgspec.msgpack.encode(
        TaskStatus(State=TaskState.RUNNING, Message="started", ContainerStatus=container)
    )
