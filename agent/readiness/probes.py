"""Examine the ports of a task's container from the node."""

from __future__ import annotations

from typing import Protocol

from msgspec import Struct

from agent.executor.core.connections import parse_exposed_tcp_ports
from engine.containers.core.health import build_probe
from engine.containers.env import ContainersEnv
from engine.containers.http_probe import send_request
from skep.api.errors import Internal
from skep.api.first_starts import compute_database_wait_s
from skep.api.http_check import ProbeResponse
from skep.api.types.deploys.readiness import TcpListener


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
        return await send_request(self._env, self._env.store.resolve(container_id), port, request)
