"""Turn a container's listeners and HTTP responses into the states of its ports."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from http import HTTPStatus
from ipaddress import ip_address

from skep.api.http_check import EMBEDDED_DNS, format_request, parse_status
from skep.api.readiness import choose_request_host
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.deploys.readiness import (
    ANY_PORT,
    FIRST_EPHEMERAL_PORT,
    MAX_PORTS,
    PortReport,
    PortState,
    TcpListener,
)


def classify_port(task: AssignedTask, port: int, listeners: Sequence[TcpListener]) -> PortReport:
    """Return the state of a port, as far as its listeners tell."""
    own = _select(port, listeners)
    if not own:
        return PortReport(port, PortState.CLOSED)
    external = [listener for listener in own if not ip_address(listener.address).is_loopback]
    if not external:
        return PortReport(port, PortState.LOOPBACK, _format(own[0]))
    if _covers_clients(task, port, external):
        return PortReport(port, PortState.LISTENS)
    return PortReport(port, PortState.SOME_ADDRESSES, _format(external[0]))


def list_other_ports(ports: Collection[int], listeners: Sequence[TcpListener]) -> tuple[int, ...]:
    """Return the other open ports, except ephemeral ports, which differ from task to task."""
    numbers = {s.port for s in listeners if not ip_address(s.address).is_loopback} - {*ports}
    return tuple(sorted(n for n in numbers if n < FIRST_EPHEMERAL_PORT)[:MAX_PORTS])


def find_request_port(port: int, listeners: Sequence[TcpListener]) -> int:
    """Return the port at which a request over loopback reaches the clients' listener, or 0."""
    numbers = {s.port for s in _select(port, listeners) if ip_address(s.address).is_unspecified}
    return numbers.pop() if len(numbers) == 1 else 0


def build_request(task: AssignedTask) -> bytes:
    """Return `GET /`, for a host name that the application is likely to accept."""
    return format_request("/", choose_request_host(task.ServiceLabels), "skep-readiness")


def classify_response(port: int, response: bytes | None) -> PortReport:
    """Return the state of a port by the start of its response; None stands for a time-out."""
    if response is None:
        return PortReport(port, PortState.SILENT)
    if (status := parse_status(response)) is None:
        return PortReport(port, PortState.NOT_HTTP)
    if status < HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.NOT_IMPLEMENTED:
        return PortReport(port, PortState.ANSWERS)
    return PortReport(port, PortState.SERVER_ERROR, Status=status)


def _select(port: int, listeners: Sequence[TcpListener]) -> list[TcpListener]:
    return [s for s in listeners if port in (s.port, ANY_PORT) and s.address != EMBEDDED_DNS]


def _covers_clients(task: AssignedTask, port: int, listeners: Sequence[TcpListener]) -> bool:
    if any(ip_address(s.address).is_unspecified and not s.is_ipv6_only for s in listeners):
        return True
    addresses = {a.partition("/")[0] for network in task.Networks for a in network.Addresses}
    ipv4_addresses = {address for address in addresses if ":" not in address}
    if addresses and not ipv4_addresses:
        return True
    bound = {listener.address for listener in listeners if ":" not in listener.address}
    # The routing mesh does not use the address to which the container's host name resolves.
    uses_mesh = any(p.TargetPort == port and p.PublishMode != PublishMode.HOST for p in task.Ports)
    return bool(bound) and (not uses_mesh or bound >= ipv4_addresses)


def _format(listener: TcpListener) -> str:
    host = f"[{listener.address}]" if ":" in listener.address else listener.address
    return f"{host}:{listener.port}"
