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
from collections.abc import AsyncIterator, Coroutine
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import msgspec

from agent.health.monitor import HealthMonitor
from agent.inventory.reporter import VolumeReporter
from agent.link.core.manager_link import ManagerPeers
from agent.link.grpc_connection import GrpcConnector
from agent.link.link import Link
from agent.link.messages import SessionMessage, SessionRequest
from agent.link.session import ManagerSession, SessionEnv
from bench.scale.traffic import SimulatedGateway
from protos import calls
from protos.overlay import report_to_wire
from protos.skep.v1 import dispatcher_pb2 as wire
from protos.skep.v1.images_pb2 import ImagesWatchRequest
from protos.skep.v1.logs_pb2 import LogsListenRequest
from protos.skep.v1.overlay_pb2 import ConfirmRequest, KeepRequest, OverlayRequest
from skep.api.errors import Overloaded, SkepError
from skep.api.types.data.node_volumes import ReportedVolume
from skep.api.types.distribution.cluster_images import ImageReport, ReportedImage
from skep.api.types.networking.gateway import GatewayReport
from skep.api.types.nodes import EngineDescription, NodeDescription, Platform
from skep.api.types.resources import ResourceObject
from skep.api.types.tasks import ContainerStatus, TaskState, TaskStatus
from skep.api.wire_version import VERSION, build_version_plugins
from skep.pki.certificates import MANAGER_NAME, tls_info
from skep.pki.channels import SESSION_PING_INTERVAL_S, Credentials, open_session_channel
from skep.pki.ssl_context import load_credentials
from skep.process.clock import SystemClock
from skep.process.notifier import Notifier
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
# Each node has ten images from a registry, and two named volumes.
_IMAGES = [
    ReportedImage(
        Repository=f"docker.io/library/app{number}",
        Tag="",
        Digest=f"sha256:{number:064x}",
        Platforms=("linux/amd64",),
    )
    for number in range(10)
]
_VOLUMES = [ReportedVolume(Name=name) for name in ("cache", "data")]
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
    heartbeats: int = 0
    health_reports: int = 0
    task_reports: int = 0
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
            connector=GrpcConnector(self._open_channel),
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

    def _list_session_loops(self, link: Link) -> list[Coroutine[Any, Any, None]]:
        """Return the streams and reports of a healthy node without WireGuard or a policy."""
        self._sampled_s = time.monotonic()  # a real agent takes its baseline now
        return [
            self._watch_assignments(link),
            self._report_statuses(link),
            self._watch_overlays(link),
            _drain(
                link.watch(
                    calls.WATCH_ORDERS, LogsListenRequest(session_id=link.session_id, can_dial=True)
                )
            ),
            _share_images(link),
            _report_health(link, self._shared.counts),
            VolumeReporter(lambda: _VOLUMES, Notifier(), link.clock).run(link),
        ]

    async def _send_heartbeat(self, link: Link) -> float:
        usage = self._usage if self._shared.sends_samples else None
        if usage is not None and time.monotonic() - self._sampled_s < self._usage_period_s:
            usage = wire.UsageReport()
        else:
            self._sampled_s = time.monotonic()
        request = wire.HeartbeatRequest(
            session_id=link.session_id,
            usage=usage,
            repeats_health_reports=True,
            time_ms=link.clock.now_ns() // 1_000_000,
        )
        if self.gateway is not None:
            request.traffic.extend(self.gateway.take_report())
        self._shared.counts.heartbeats += 1
        response = await link.call(calls.HEARTBEAT, request)
        self._usage_period_s = response.usage_period_ms / 1000
        if self.gateway is not None:
            self.gateway.task_period_s = response.task_traffic_period_ms / 1000
        return response.period_ms / 1000

    async def _watch_assignments(self, link: Link) -> None:
        counts = self._shared.counts
        request = wire.AssignmentsRequest(session_id=link.session_id, version=VERSION)
        try:
            async for message in link.watch(calls.WATCH_ASSIGNMENTS, request):
                self._apply_assignments(message)
                counts.sessions += not self._has_session
                self._has_session = True
        finally:
            counts.sessions -= self._has_session
            counts.sessions_lost += self._has_session
            self._has_session = False

    def _apply_assignments(self, message: wire.AssignmentsMessage) -> None:
        running, complete = TaskState.RUNNING, TaskState.COMPLETE
        for task in map(_task_decoder.decode, message.tasks):
            if task.DesiredState > complete:
                self._unreported[task.ID] = False
            elif task.DesiredState >= running and task.ID not in self._running:
                self._unreported[task.ID] = True
        if self._unreported:
            self._has_unreported.set()

    async def _report_statuses(self, link: Link) -> None:
        while True:
            if not self._unreported:
                self._has_unreported.clear()
                await self._has_unreported.wait()
            await asyncio.sleep(_CONTAINER_START_S)
            reports = dict(self._unreported)
            request = wire.UpdateTaskStatusRequest(session_id=link.session_id)
            for task_id, should_run in reports.items():
                status = request.updates.add(task_id=task_id).status
                status.version = 1
                status.msgpack = _encode_running(task_id) if should_run else _STOPPED
            self._shared.counts.task_reports += 1
            try:
                await link.call(calls.REPORT_TASKS, request)
            except Overloaded as error:
                await link.wait_out(error)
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

    async def _watch_overlays(self, link: Link) -> None:
        session_id, is_first = link.session_id, True
        request = OverlayRequest(session_id=session_id, takes_targets=True)
        async for message in link.watch(calls.WATCH_OVERLAYS, request):
            if message.has_more:
                continue
            confirmation = ConfirmRequest(session_id=session_id, sequence=message.sequence)
            await link.call(calls.CONFIRM_OVERLAYS, confirmation)
            if is_first:
                await link.call(calls.KEEP_ATTACHMENTS, KeepRequest(session_id=session_id))
                await link.call(calls.REPORT_GATEWAY, report_to_wire(session_id, GatewayReport()))
            is_first = False


async def _report_health(link: Link, counts: Counts) -> None:
    """Send the reports of `HealthReporter`, without its search for a change in every second."""
    report = msgspec.msgpack.encode(HealthMonitor(link.clock).build_report())
    request = wire.ReportHealthRequest(session_id=link.session_id, report=report, pending_check="")
    response = await link.call(calls.REPORT_HEALTH, request)
    if not response.period_ms:  # a leader up to 0.4.0 takes only changes
        await asyncio.Event().wait()
    await asyncio.sleep(random.random() * response.period_ms / 1000)
    while True:
        counts.health_reports += 1
        response = await link.call(calls.REPORT_HEALTH, request)
        await asyncio.sleep(response.period_ms / 1000)


async def _share_images(link: Link) -> None:
    report = ImageReport(SessionID=link.session_id, IsComplete=True, Added=_IMAGES, Removed=[])
    await link.call(calls.REPORT_IMAGES, report)
    await _drain(
        link.watch(calls.WATCH_KEPT_IMAGES, ImagesWatchRequest(session_id=link.session_id))
    )


async def _drain(stream: AsyncIterator[object]) -> None:
    async for _ in stream:
        pass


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


async def _wait_forever(_credentials: Credentials) -> None:
    await asyncio.Event().wait()


def _encode_running(task_id: str) -> bytes:
    container = ContainerStatus(ContainerID=task_id.encode().hex().ljust(64, "0"), PID=40_000)
    return msgspec.msgpack.encode(
        TaskStatus(State=TaskState.RUNNING, Message="started", ContainerStatus=container)
    )
