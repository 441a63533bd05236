"""The ports of simulated containers, which their variables choose.

BIND:          the listeners, such as `127.0.0.1:80 0.0.0.0:81`; by default its published ports.
EXPOSES:       the ports that its image exposes.
LOOPBACK_FOR:  the seconds for which it listens on loopback instead.
OPENS_AFTER:   the seconds until it listens.
LOADS_AFTER:   the seconds until it answers requests.
RESETS_FOR:    the seconds for which it resets connections.
STATUS:        the status of its responses.
TRUNCATES:     if set, its responses break off.
"""

import asyncio

from agent.readiness.probes import ProbedContainer
from skep.api.errors import NoSuchContainer
from skep.api.first_starts import compute_database_wait_s
from skep.api.http_check import ProbeResponse
from skep.api.types.deploys.readiness import TcpListener
from tests.sim.cluster.engine import Container, SimulatedEngine


def get_wait_s(container: Container, variable: str) -> float:
    due_s = container.started_s + float(container.variables.get(variable, 0))
    return max(due_s - asyncio.get_running_loop().time(), 0)


def list_listeners(container: Container) -> list[TcpListener]:
    default = " ".join(f"0.0.0.0:{port.TargetPort}" for port in container.spec.ports)
    binds = (bind.split(":") for bind in container.variables.get("BIND", default).split())
    is_open = not get_wait_s(container, "OPENS_AFTER")
    loopback = "127.0.0.1" if get_wait_s(container, "LOOPBACK_FOR") else ""
    return [TcpListener(loopback or address, int(port)) for address, port in binds if is_open]


class SimulatedProbes:
    """Implements `PortProbes`."""

    def __init__(self, engine: SimulatedEngine) -> None:
        self._engine = engine

    def describe(self, container_id: str) -> ProbedContainer:
        container = self._get(container_id)
        request = container.spec.request
        uptime_s = asyncio.get_running_loop().time() - container.started_s
        return ProbedContainer(
            image=request.Image,
            command=tuple(request.Cmd or ()),
            has_health_check=bool(request.Healthcheck),
            uses_host_network=request.HostConfig.NetworkMode == "host",
            exposed_ports=frozenset(map(int, container.variables.get("EXPOSES", "").split())),
            initialization_wait_s=compute_database_wait_s(request.Labels or {}, uptime_s),
        )

    async def list_listeners(self, container_id: str) -> list[TcpListener] | None:
        container = self._get(container_id)
        return list_listeners(container) if container.is_running else None

    async def send(self, container_id: str, _port: int, _request: bytes) -> ProbeResponse:
        container = self._get(container_id)
        container.requests += 1
        if get_wait_s(container, "RESETS_FOR"):
            return ProbeResponse()
        await asyncio.sleep(get_wait_s(container, "LOADS_AFTER"))
        status = self._engine.get_status(container)
        data = f"HTTP/1.1 {status}".encode() if container.is_running else b""
        return ProbeResponse(data, is_truncated="TRUNCATES" in container.variables)

    def _get(self, container_id: str) -> Container:
        if container_id not in self._engine.containers:
            raise NoSuchContainer(container_id)
        return self._engine.containers[container_id]
