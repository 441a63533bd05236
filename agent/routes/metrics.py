"""Read-only pages over TCP: metrics for Prometheus, and the configuration for Traefik."""

from __future__ import annotations

import asyncio
import os
import resource
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qsl, urlencode

import structlog
from starlette.types import Receive, Scope, Send

from agent.core.metrics import MEDIA_TYPE, Measurement, render
from agent.core.swarm_status import has_control
from agent.ports.manager_api import ManagerClient, ManagerRequest, fetch
from agent.swarm.env import SwarmMembership
from api.errors import SkepError
from engine.system.env import Counts

log = structlog.get_logger(__name__)

_MANAGER_TIMEOUT_S = 5.0
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
_OK, _UNAVAILABLE = 200, 503
_PLAIN = b"text/plain"


@dataclass(frozen=True, slots=True)
class NodeMetrics:
    """An ASGI application with two pages, `/metrics` and `/traefik`."""

    data_root: Path
    counts: Callable[[], Counts]
    membership: SwarmMembership
    manager: ManagerClient

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        del receive
        match scope["method"], scope["path"]:
            case "GET" | "HEAD", "/metrics":
                status, media_type, body = _OK, MEDIA_TYPE, await self._text()
            case "GET" | "HEAD", "/traefik":
                status, media_type, body = await self._traefik(scope["query_string"])
            case _:
                status, media_type, body = 404, _PLAIN, b"the measurements are at /metrics\n"
        headers = [(b"content-type", media_type), (b"content-length", str(len(body)).encode())]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    async def _traefik(self, query: bytes) -> tuple[int, bytes, bytes]:
        """Return the manager's answer. After an error, Traefik keeps its last configuration."""
        if not has_control(self.membership.status):
            return _UNAVAILABLE, _PLAIN, b"this node is not a running manager: ask a manager\n"
        network = dict(parse_qsl(query.decode("latin-1"))).get("network", "")
        target = f"/cluster/traefik?{urlencode({'network': network})}".encode()
        try:
            async with asyncio.timeout(_MANAGER_TIMEOUT_S):
                reply = await fetch(self.manager, ManagerRequest(b"GET", target))
        except (SkepError, TimeoutError):
            return _UNAVAILABLE, _PLAIN, b"this node's manager does not answer\n"
        return reply.status, b"application/json", reply.body

    async def _text(self) -> bytes:
        node = render([*await asyncio.to_thread(_machine, self.data_root), *self._node()])
        return node.encode() + await self._manager()

    def _node(self) -> list[Measurement]:
        counts = self.counts()
        states = [
            ("running", float(counts.running)),
            ("paused", float(counts.paused)),
            ("stopped", float(counts.stopped)),
        ]
        name = "engine_daemon_container_states_containers"
        found = [Measurement(name, "Containers by state.", states, "state")]
        node = self.membership.node
        if node is not None and node.certificate_end_s:
            name = "skep_certificate_end_timestamp_seconds"
            text = "When the node's certificate ends; it is renewed at half its life."
            found.append(Measurement(name, text, [("", node.certificate_end_s)]))
        return found

    async def _manager(self) -> bytes:
        """Return the local manager's metrics; b"" without an answer."""
        if not has_control(self.membership.status):
            return b""
        try:
            async with asyncio.timeout(_MANAGER_TIMEOUT_S):
                reply = await fetch(self.manager, ManagerRequest(b"GET", b"/metrics"))
        except (SkepError, TimeoutError) as error:
            log.warning("metrics.no_manager", error=str(error))
            return b""
        return reply.body if reply.status == _OK else b""


def _machine(data_root: Path) -> list[Measurement]:
    """Return metrics of the disk and of the daemon's process."""
    disk = os.statvfs(data_root)
    used = resource.getrusage(resource.RUSAGE_SELF)
    resident = int(Path("/proc/self/statm").read_text().split()[1]) * _PAGE_BYTES
    path = str(data_root)
    plain: list[tuple[str, str, float]] = [
        ("skep_daemon_resident_memory_bytes", "The daemon's memory.", resident),
        ("skep_daemon_open_fds", "The daemon's open files.", len(os.listdir("/proc/self/fd"))),
    ]
    return [
        Measurement(
            "skep_disk_size_bytes", "The disk of the data root.",
            [(path, float(disk.f_blocks * disk.f_frsize))], "path",
        ),
        Measurement(
            "skep_disk_free_bytes", "What is free on it.",
            [(path, float(disk.f_bavail * disk.f_frsize))], "path",
        ),
        Measurement(
            "skep_daemon_cpu_seconds_total", "The daemon's processor time.",
            [("", used.ru_utime + used.ru_stime)], is_total=True,
        ),
        *(Measurement(name, text, [("", float(value))]) for name, text, value in plain),
    ]  # fmt: skip
