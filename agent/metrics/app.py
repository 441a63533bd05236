"""Read-only endpoints on `--metrics-addr`: metrics, Traefik's provider, and the public keys."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlencode

import structlog
from msgspec import Struct
from starlette.types import Receive, Scope, Send

from agent.health.monitor import HealthMonitor
from agent.metrics.prometheus import NodeCollector
from agent.swarm.core.swarm_status import is_control_available
from agent.swarm.env import SwarmMembership
from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, fetch
from engine.system.env import ObjectCounts
from skep.api.access.control import AccessControl
from skep.api.access.operation import Server
from skep.api.access.table import OPERATIONS
from skep.api.errors import SkepError
from skep.api.http.principals import get_principal
from skep.api.http.query import get_arguments

log = structlog.get_logger(__name__)

_PATHS = frozenset(row.path for row in OPERATIONS if Server.METRICS_PORT in row.server)
_MANAGER_TIMEOUT_S = 5.0
_OK, _UNAVAILABLE = 200, 503
_TEXT_PLAIN = b"text/plain"
_PROMETHEUS_MEDIA_TYPE = b"text/plain; version=0.0.4; charset=utf-8"


class NodeMetricsApp(Struct, frozen=True):
    """An ASGI application that serves the operations of `Server.METRICS_PORT`."""

    data_root: Path
    counts: Callable[[], ObjectCounts]
    membership: SwarmMembership
    manager: LocalManagerClient
    access: AccessControl

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        del receive
        try:
            status, media_type, body = await self._respond(scope)
        except SkepError as error:
            status, media_type, body = error.http, _TEXT_PLAIN, f"{error.message}\n".encode()
        headers = [(b"content-type", media_type), (b"content-length", str(len(body)).encode())]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    async def _respond(self, scope: Scope) -> tuple[int, bytes, bytes]:
        """Return the response's status, media type and body. Errors: access policy errors."""
        path = scope["path"]
        if scope["method"] not in ("GET", "HEAD") or path not in _PATHS:
            return 404, _TEXT_PLAIN, b"the metrics are at /metrics\n"
        async with self.access.check(get_principal(scope), "GET", path):
            if path == "/metrics":
                return _OK, _PROMETHEUS_MEDIA_TYPE, await self._render_metrics()
            if path == "/traefik":  # after an error response, Traefik keeps its last configuration
                network = get_arguments(scope).text("network")
                path = f"/cluster/traefik?{urlencode({'network': network})}"
            return await self._fetch_json(path.encode())

    async def _fetch_json(self, target: bytes) -> tuple[int, bytes, bytes]:
        """Return the status, media type and body of the local manager's response."""
        if not is_control_available(self.membership.status):
            message = b"this node is not a running manager: query a manager\n"
            return _UNAVAILABLE, _TEXT_PLAIN, message
        try:
            async with asyncio.timeout(_MANAGER_TIMEOUT_S):
                response = await fetch(self.manager, ManagerRequest(b"GET", target))
        except (SkepError, TimeoutError):
            return _UNAVAILABLE, _TEXT_PLAIN, b"this node's manager does not answer\n"
        return response.status, b"application/json", response.body

    async def _render_metrics(self) -> bytes:
        node = self.membership.node
        certificate_expiry_s = 0 if node is None else node.certificate_expiry_s
        health = None if node is None else node.components.get(HealthMonitor).build_report()
        collector = NodeCollector(self.data_root, self.counts(), certificate_expiry_s, health)
        return await asyncio.to_thread(collector.render) + await self._fetch_manager_metrics()

    async def _fetch_manager_metrics(self) -> bytes:
        """Return the local manager's metrics; b"" if it is unavailable."""
        if not is_control_available(self.membership.status):
            return b""
        try:
            async with asyncio.timeout(_MANAGER_TIMEOUT_S):
                response = await fetch(self.manager, ManagerRequest(b"GET", b"/metrics"))
        except (SkepError, TimeoutError) as error:
            log.warning("metrics.no_manager", error=str(error))
            return b""
        return response.body if response.status == _OK else b""
