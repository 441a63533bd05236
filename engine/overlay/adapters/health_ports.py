"""Health check ports that report to load balancers whether this node has tasks of a service."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from contextlib import suppress
from functools import partial

import structlog

from skep.process.streams import send

log = structlog.get_logger(__name__)

HEAD_LIMIT_BYTES = 8192

_TIMEOUT_S = 5.0
_MAX_CONNECTIONS = 64


def build_health_response(request_head: bytes, service: str, task_count: int) -> bytes:
    """Build the response to a request: 200 if the node has a healthy task, and 503 otherwise.

    Shape:   {"service": {"name": "web"}, "localEndpoints": 2}, for any path.
    Source:  Kubernetes' healthCheckNodePort, which load balancers support.
    """
    method = request_head.partition(b" ")[0]
    if method not in {b"GET", b"HEAD"}:
        return _format_response("405 Method Not Allowed", b"", has_body=True)
    body = json.dumps({"service": {"name": service}, "localEndpoints": task_count}).encode()
    status = "200 OK" if task_count else "503 Service Unavailable"
    return _format_response(status, body, has_body=method == b"GET")


def _format_response(status: str, body: bytes, *, has_body: bool) -> bytes:
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + (body if has_body else b"")


class HealthServers:
    """Implements `HealthPorts`: a server for each port, on all addresses of both families."""

    def __init__(self) -> None:
        self._servers: dict[int, asyncio.Server] = {}
        self._counts: dict[int, tuple[str, int]] = {}
        # The open connections, oldest first; the dict serves as an ordered set.
        self._connections: dict[asyncio.StreamWriter, None] = {}

    async def set_counts(self, counts: Mapping[int, tuple[str, int]]) -> None:
        """Serve only these ports. `counts` maps a port to (service name, local task count)."""
        self._counts = dict(counts)
        for port in self._servers.keys() - counts.keys():
            self._servers.pop(port).close()
        for port in counts.keys() - self._servers.keys():
            try:
                self._servers[port] = await asyncio.start_server(
                    partial(self._serve_connection, port), port=port, limit=HEAD_LIMIT_BYTES
                )
            except OSError as error:
                log.warning("network.health_port_taken", port=port, error=error.strerror)

    async def _serve_connection(
        self, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Answer one request. If too many connections are open, drop the oldest."""
        if len(self._connections) >= _MAX_CONNECTIONS:
            # A load balancer sends its request in one packet, so the oldest connection has
            # either been answered already or is not from a load balancer.
            oldest = next(iter(self._connections))
            del self._connections[oldest]
            oldest.transport.abort()
        self._connections[writer] = None
        try:
            if port in self._counts:
                with suppress(OSError, ValueError, EOFError, TimeoutError):
                    async with asyncio.timeout(_TIMEOUT_S):
                        head = await reader.readuntil(b"\r\n\r\n")
                        await send(writer, build_health_response(head, *self._counts[port]))
        except asyncio.LimitOverrunError:
            log.debug("network.health_head_too_long", port=port)
        finally:
            self._connections.pop(writer, None)
            writer.close()
