"""Hold a starting task back until it answers, and report on its ports while it runs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from ipaddress import ip_address
from typing import Final, Never

import msgspec
import structlog
from msgspec.structs import replace

from agent.readiness.core.ports import (
    build_request,
    classify_port,
    classify_response,
    find_request_port,
    list_other_ports,
)
from agent.readiness.core.verdict import GRACE_S, find_regression, get_grace_s, is_opening
from agent.readiness.probes import PortProbes, ProbedContainer
from skep.api.databases import is_database_server
from skep.api.errors import Internal, SkepError
from skep.api.labels.http import http_settings
from skep.api.readiness import (
    describe_fault,
    is_web_server,
    list_client_ports,
    list_routed_ports,
    list_web_ports,
)
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.deploys.readiness import (
    ANY_PORT,
    READINESS_CHECK_LABEL,
    PortReport,
    PortState,
    ReadinessCheck,
    ReadinessReport,
    TcpListener,
)
from skep.api.types.networking.gateway import TaskProtocol
from skep.api.types.tasks import PORT_TIMEOUT_LABEL
from skep.process.clock import Clock
from skep.process.tasks import wait_first, wait_forever
from skep.process.times import parse_duration_ns

log = structlog.get_logger(__name__)

_START_POLL_S: Final = 0.1
_NOTICE_DELAY_S: Final = 3.0
_REQUEST_TIMEOUT_S: Final = 10.0
# A running task is examined at intervals of a quarter of its age, within these limits.
_MIN_INTERVAL_S, _MAX_INTERVAL_S, _MAX_REQUEST_INTERVAL_S = 0.25, 30.0, 300.0
_MAX_STARTING_REQUEST_INTERVAL_S: Final = 2.0
_MAX_STARTUP_S: Final = 600
# Managers drop reports until all of them are upgraded, so an upgraded node repeats its reports.
_REPEAT_AFTER_UPGRADE_S: Final = 3600


class ReadinessMonitor:
    """Examines the ports of one task. `report` is the latest result, if there is any."""

    def __init__(
        self, probes: PortProbes, clock: Clock, task: AssignedTask, report: ReadinessReport | None
    ) -> None:
        self.report = report
        self._probes = probes
        self._clock = clock
        self._task = task
        self._check = _parse_check(task)
        self._container = ProbedContainer()
        self._ports: list[int] = []
        self._web_ports: set[int] = set()
        self._started_s: float | None = None
        self._request_due_s: dict[int, float] = {}
        self._reset_since_s: dict[int, float] = {}

    async def wait_ready(self, container_id: str, set_notice: Callable[[str], None]) -> str:
        """Wait until the task may get traffic, or has exited; return its regression, if any.

        Errors:  NoSuchContainer.
        """
        if self._started_s is not None:  # `docker restart` must not fail a task that was ready
            self._check = replace(self._check, baseline=None)
        else:
            await self._wait_initialized(container_id)
        self._begin(container_id)
        if self._check.baseline is None and not self._get_port_timeout_s():
            return ""
        try:
            return await self._poll_until_ready(container_id, set_notice)
        finally:
            set_notice("")

    async def compare_after_reload(self, container_id: str) -> str:
        """Wait until a reloaded task answers as before; return its regression, if any.

        The task has traffic meanwhile, so no fault gets more than the grace period.
        Errors:  NoSuchContainer.
        """
        if self.report is None or not self._check.sends_requests:
            return ""
        trial = ReadinessMonitor(self._probes, self._clock, self._task, None)
        trial._check = ReadinessCheck(
            baseline=self.report,
            timeout_s=int(GRACE_S),
            sends_requests=True,
            needs_all_ports=True,
            needs_whole_body=self._check.needs_whole_body,
        )
        trial._begin(container_id)
        return await trial._poll_until_ready(container_id, lambda _notice: None)

    async def watch(
        self, container_id: str, on_report: Callable[[ReadinessReport | None], Awaitable[None]]
    ) -> Never:
        """Call `on_report` whenever `report` changes. A failed probe never ends the task."""
        is_upgraded = self._started_s is None and self.report is None
        try:
            if self._started_s is None:
                self._begin(container_id)
            while self._ports and not self._container.uses_host_network:
                is_good = self.report and not any(p.State.is_fault for p in self.report.Ports)
                await self._clock.sleep(
                    _MAX_INTERVAL_S
                    if is_good and not self._reset_since_s
                    else self._get_interval_s(_MAX_INTERVAL_S)
                )
                before = self.report
                if (listeners := await self._list_listeners(container_id)) is not None:
                    await self._examine(container_id, listeners, _MAX_REQUEST_INTERVAL_S)
                if self.report != before or (is_upgraded and self._age_s < _REPEAT_AFTER_UPGRADE_S):
                    await on_report(self.report)
        except SkepError as error:
            log.info("task.ports_not_watched", task_id=self._task.ID, error=error.message)
        await wait_forever()

    @property
    def _age_s(self) -> float:
        return self._clock.now_s() - (self._started_s or 0)

    def _get_interval_s(self, max_s: float) -> float:
        return min(max(self._age_s / 4, _MIN_INTERVAL_S), max_s)

    def _begin(self, container_id: str) -> None:
        """Choose the ports to examine, and the ports that get requests."""
        labels, container = self._task.ServiceLabels, self._probes.describe(container_id)
        self._started_s, self._container = self._clock.now_s(), container
        self._ports = list_client_ports(labels, self._task.Ports)
        if container.uses_host_network:  # the listeners may belong to any program of the host
            self._check = ReadinessCheck()
        old_ports = self._check.baseline.Ports if self._check.baseline else ()
        sends_requests = self._check.sends_requests
        if not self._ports and (old_ports or (sends_requests and is_web_server(container.command))):
            self._ports = [ANY_PORT]
        settings = http_settings(labels)
        is_http2 = settings is not None and settings.protocol is TaskProtocol.H2C
        if sends_requests and not container.has_health_check and not is_http2:
            self._web_ports = {
                *list_routed_ports(labels),
                *list_web_ports(container.image, container.command, self._ports, labels),
                *(port.Port for port in old_ports if port.State >= PortState.SERVER_ERROR),
            }

    async def _wait_initialized(self, container_id: str) -> None:
        """Wait until a new database has replaced its temporary server, which has no open port.

        The wait has a limit, since a database may serve only a Unix socket.
        """
        container = self._probes.describe(container_id)
        if not container.exposed_ports or container.uses_host_network:
            return
        due_s = self._clock.now_s() + container.initialization_wait_s
        while self._clock.now_s() < due_s:
            listeners = await self._list_listeners(container_id)
            if listeners is None or not all(ip_address(s.address).is_loopback for s in listeners):
                return
            await self._clock.sleep(_START_POLL_S)

    async def _poll_until_ready(self, container_id: str, set_notice: Callable[[str], None]) -> str:
        # A database may listen on loopback for as long as it converts its files.
        is_database = is_database_server(
            self._container.image, self._container.command, self._task.ServiceLabels
        )
        report, fault_since_s = ReadinessReport(), None
        while (listeners := await self._list_listeners(container_id)) is not None:
            report = await self._examine(container_id, listeners, _MAX_STARTING_REQUEST_INTERVAL_S)
            age_s = self._age_s
            if port := find_regression(self._check, report, age_s):
                fault = f"{self._task.ServiceName} {describe_fault(report, port.Port)}"
                grace_s = None if is_database else get_grace_s(self._check, report, port)
                if grace_s is None or fault_since_s is None:
                    fault_since_s = age_s
                if age_s >= self._check.timeout_s or (grace_s and age_s - fault_since_s >= grace_s):
                    return fault
                if age_s >= _NOTICE_DELAY_S:
                    set_notice(f"waits until it is ready: {fault}")
            elif age_s >= self._get_port_timeout_s() or not self._is_opening(report, listeners):
                return ""
            await self._clock.sleep(_START_POLL_S)
        if find_regression(self._check, report, 0):
            return f"{self._task.ServiceName} exited before it answered"
        return ""

    def _get_port_timeout_s(self) -> float:
        """Return how long to wait for ports that no baseline requires."""
        labels = self._task.ServiceLabels
        if self._container.has_health_check:
            return 0
        if PORT_TIMEOUT_LABEL in labels:
            return (parse_duration_ns(labels[PORT_TIMEOUT_LABEL]) or 0) / 1e9
        return GRACE_S if list_routed_ports(labels) else 0

    def _is_opening(self, report: ReadinessReport, listeners: Sequence[TcpListener]) -> bool:
        labels, exposed = self._task.ServiceLabels, self._container.exposed_ports
        published = self._task.Ports if PORT_TIMEOUT_LABEL in labels else ()
        if ports := list_client_ports(labels, published):
            return any(is_opening(self._check, report.get_port(port)) for port in ports)
        return bool(exposed) and not any(listener.port in exposed for listener in listeners)

    async def _list_listeners(self, container_id: str) -> list[TcpListener] | None:
        try:
            return await self._probes.list_listeners(container_id)
        except Internal as error:  # usually, the container is just exiting
            log.info("task.ports_not_listed", task_id=self._task.ID, error=error.message)
            return []

    async def _examine(
        self, container_id: str, listeners: Sequence[TcpListener], max_interval_s: float
    ) -> ReadinessReport:
        before, ports = self.report or ReadinessReport(), []
        for number in self._ports:
            port = classify_port(self._task, number, listeners)
            is_web = port.State is PortState.LISTENS and number in self._web_ports
            if is_web and (target := find_request_port(number, listeners)):
                port = before.get_port(number)
                if self._is_request_due(port):
                    response = await self._send(container_id, target)
                    self._track_resets(number, response)
                    port = classify_response(number, response)
                    delay_s = self._get_interval_s(max_interval_s)
                    self._request_due_s[number] = self._clock.now_s() + delay_s
            ports.append(port)
        has_improved = any(port.State > before.get_port(port.Port).State for port in ports)
        is_startup = has_improved and self._age_s < _MAX_STARTUP_S
        report = ReadinessReport(
            Ports=tuple(ports),
            OtherPorts=list_other_ports(self._ports, listeners),
            StartupSeconds=int(self._age_s) if is_startup else before.StartupSeconds,
            IsSettled=before.IsSettled
            or self._age_s >= GRACE_S
            or not any(port.State.is_fault for port in ports),
            HasHealthCheck=self._container.has_health_check,
        )
        if not self._container.uses_host_network:
            self.report = report
        return report

    def _track_resets(self, port: int, response: bytes | None) -> None:
        """Record an empty response, which suggests another protocol only if it persists."""
        now_s = self._clock.now_s()
        since_s = self._reset_since_s.pop(port, now_s)
        if response == b"" and now_s - since_s < GRACE_S:
            self._reset_since_s[port] = since_s

    def _is_request_due(self, last: PortReport) -> bool:
        """Return whether to ask again. Requests end with an answer, or with another protocol."""
        old = (self._check.baseline or ReadinessReport()).get_port(last.Port)
        is_foreign = last.State is PortState.NOT_HTTP and old.State < PortState.SERVER_ERROR
        if (is_foreign and last.Port not in self._reset_since_s) or last.State is PortState.ANSWERS:
            return False
        return self._clock.now_s() >= self._request_due_s.get(last.Port, 0)

    async def _send(self, container_id: str, port: int) -> bytes | None:
        """Return the start of the response; b"" if it has failed, and None after a time-out."""
        sending = self._probes.send(container_id, port, build_request(self._task))
        response = await wait_first(sending, self._clock.sleep(_REQUEST_TIMEOUT_S))
        if response is None:
            return None
        return b"" if response.is_truncated and self._check.needs_whole_body else response.data


def _parse_check(task: AssignedTask) -> ReadinessCheck:
    text = task.ServiceLabels.get(READINESS_CHECK_LABEL, "{}")
    try:
        return msgspec.json.decode(text, type=ReadinessCheck)
    except msgspec.DecodeError as error:
        log.warning("task.readiness_check_ignored", task_id=task.ID, error=str(error))
        return ReadinessCheck()
