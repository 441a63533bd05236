"""Examine the ports of a task's container from the node."""

from __future__ import annotations

import asyncio
import http.client
import io
import socket
from contextlib import suppress
from types import SimpleNamespace
from typing import Final, Protocol, cast

from msgspec import Struct

from agent.executor.core.connections import parse_exposed_tcp_ports
from engine.containers.core.health import build_probe
from engine.containers.env import ContainersEnv
from skep.api.errors import Internal
from skep.api.first_starts import compute_database_wait_s
from skep.api.types.readiness import TcpListener

_STATUS_LINE_BYTES: Final = len("HTTP/1.1 200")
_MAX_BODY_READS, _READ_BYTES, _BODY_TIMEOUT_S = 16, 1 << 16, 0.05


class ProbedContainer(Struct, frozen=True, kw_only=True):
    """The settings of a container that decide how it is probed, including its image's.

    initialization_wait_s:  how much longer the node waits for a new database to listen.
    """

    image: str = ""
    command: tuple[str, ...] = ()
    exposed_ports: frozenset[int] = frozenset()
    has_health_check: bool = False
    uses_host_network: bool = False
    initialization_wait_s: float = 0


class ProbeResponse(Struct, frozen=True):
    """The start of a response; empty if the connection has failed."""

    data: bytes = b""
    is_truncated: bool = False


class PortProbes(Protocol):
    """Examines containers' ports. Any method may raise a SkepError, such as NoSuchContainer."""

    def describe(self, container_id: str) -> ProbedContainer:
        """Return the settings of a container that has been started."""

    async def list_listeners(self, container_id: str) -> list[TcpListener] | None:
        """Return the container's listening sockets; None if it has exited."""

    async def send(self, container_id: str, port: int, request: bytes) -> ProbeResponse:
        """Send a request, and return the response as far as it arrives at once."""


class EngineProbes:
    """Implements `PortProbes`."""

    def __init__(self, env: ContainersEnv) -> None:
        self._env = env

    def describe(self, container_id: str) -> ProbedContainer:
        """Return the settings of a container that has been started."""
        record = self._env.store.resolve(container_id)
        config, labels = record.config, record.config.Labels or {}
        uptime_s = max(self._env.clock.now_ns() - record.state.started_ns, 0) / 1e9
        return ProbedContainer(
            image=config.Image,
            command=(*(config.Entrypoint or ()), *(config.Cmd or ())),
            exposed_ports=frozenset(parse_exposed_tcp_ports(config.ExposedPorts or {})),
            has_health_check=build_probe(config) is not None,
            uses_host_network=record.host_config.NetworkMode == "host",
            initialization_wait_s=compute_database_wait_s(labels, uptime_s),
        )

    async def list_listeners(self, container_id: str) -> list[TcpListener] | None:
        """Return the container's listening sockets; None if it has exited."""
        record = self._env.store.resolve(container_id)
        if not record.state.has_process:
            return None
        try:
            return await self._env.networks.links.list_listeners(record.sandbox_key)
        except OSError as error:
            raise Internal(f"cannot list the ports of {record.name}: {error}") from error

    async def send(self, container_id: str, port: int, request: bytes) -> ProbeResponse:
        """Send a request, and return the response as far as it arrives at once."""
        namespace_path = self._env.store.resolve(container_id).sandbox_key
        if not namespace_path:  # the request would go to a program of the host
            return ProbeResponse()
        loop, response, has_ended = asyncio.get_running_loop(), b"", False
        with (
            suppress(OSError),
            await self._env.networks.links.connect_loopback(namespace_path, port) as connection,
        ):
            await loop.sock_sendall(connection, request)
            while len(response) < _STATUS_LINE_BYTES and (data := await _receive(connection)):
                response += data
            # Closing with unread data resets the connection, which many servers log as an error.
            async with asyncio.timeout(_BODY_TIMEOUT_S):
                for _ in range(_MAX_BODY_READS):
                    data = await _receive(connection)
                    response, has_ended = response + data, not data
                    if has_ended:
                        break
        return ProbeResponse(response, is_truncated=has_ended and _is_truncated(response))


async def _receive(connection: socket.socket) -> bytes:
    """Return the next data, or b"" once the server has closed or reset the connection."""
    with suppress(ConnectionResetError):
        return await asyncio.get_running_loop().sock_recv(connection, _READ_BYTES)
    return b""


def _is_truncated(response: bytes) -> bool:
    """Return whether all that a server has sent is less than its headers announce."""
    connection = SimpleNamespace(makefile=lambda _mode: io.BytesIO(response))
    parser = http.client.HTTPResponse(cast("socket.socket", connection))
    try:
        parser.begin()
        parser.read(len(response))  # without a limit, it would allocate the announced length
    except http.client.HTTPException as error:
        return isinstance(error, http.client.IncompleteRead)
    return bool(parser.length)
