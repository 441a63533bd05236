"""Choose the ports by which a task is judged, recognize web servers, and describe faults."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from skep.api.databases import is_database_server
from skep.api.labels.http import http_settings
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.traefik import get_direct_task_port
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.readiness import ANY_PORT, MAX_PORTS, PortState, ReadinessReport

# 5000 and 9000 are missing on purpose: log collectors and FastCGI servers use them too.
_WEB_PORTS: Final = frozenset({80, 3000, 8000, 8080})
_WEB_SERVER: Final = re.compile(
    r"(?:^|[\s/])(?:gunicorn|uvicorn|hypercorn|daphne|granian|waitress-serve|puma|unicorn|httpd|"
    r"apache2-foreground|runserver|http\.server|flask run|fastapi run|rails server|next start)"
    r"(?:\s|$)"
)


def list_routed_ports(labels: Mapping[str, str]) -> list[int]:
    """Return the ports to which the gateway or Traefik sends a service's requests."""
    return [*filter(None, HTTP_TARGET_PORT.read(labels) or [get_direct_task_port(labels)])]


def list_client_ports(labels: Mapping[str, str], published: Iterable[PortConfig]) -> list[int]:
    """Return the routed and the published TCP ports of a service's tasks."""
    targets = (port.TargetPort for port in published if port.Protocol in ("", "tcp"))
    return [*dict.fromkeys([*list_routed_ports(labels), *targets])][:MAX_PORTS]


def choose_request_host(labels: Mapping[str, str]) -> str:
    """Return a host name that a service's application is likely to accept."""
    settings = http_settings(labels)
    names = (rule.name for rule in (settings.hosts if settings else ()) if "*" not in rule.name)
    return next(names, "localhost")


def map_targets(published: Iterable[PortConfig]) -> dict[int, int]:
    """Return the target of each published TCP port that has a number."""
    tcp_ports = (port for port in published if port.Protocol in ("", "tcp"))
    return {port.PublishedPort: port.TargetPort for port in tcp_ports if port.PublishedPort}


def is_web_server(command: Sequence[str]) -> bool:
    """Return whether a command starts a known server that speaks only HTTP."""
    return _WEB_SERVER.search(" ".join(command)) is not None


def list_web_ports(
    image: str, command: Sequence[str], ports: Collection[int], labels: Mapping[str, str]
) -> set[int]:
    """Guess which of a container's ports speak HTTP. A second port may belong to a debugger."""
    if is_database_server(image, command, labels):
        return set()
    return set(ports) if len(ports) == 1 and is_web_server(command) else set(ports) & _WEB_PORTS


def describe_fault(report: ReadinessReport, number: int) -> str:
    """Describe a port's fault, as the predicate of a sentence about the service."""
    port = report.get_port(number)
    name = "its port" if number == ANY_PORT else f"port {number}"
    match port.State:
        case PortState.LOOPBACK | PortState.SOME_ADDRESSES:
            is_own_ipv4 = port.State.is_open and not port.Address.startswith("[")
            hint = " (if it binds to its host name, set HOSTNAME=0.0.0.0)" if is_own_ipv4 else ""
            return f"listens on {port.Address} only: bind it to 0.0.0.0{hint}"
        case PortState.SILENT:
            return f"accepts connections on {name}, but does not answer GET /"
        case PortState.NOT_HTTP:
            return f"accepts connections on {name}, but gives no complete HTTP response to GET /"
        case PortState.SERVER_ERROR:
            return f"answers GET / on {name} with the status {port.Status}"
        case PortState.CLOSED if number == ANY_PORT:
            return "listens on no TCP port: if it uses a Unix socket, set skep.readiness=off"
        case _:
            others = sorted(
                {*report.OtherPorts, *(p.Port for p in report.Ports if p.State.is_open)}
            )
            listed = ", ".join(map(str, filter(None, others)))
            return (
                f"listens on port {listed}, but not on {name}"
                if listed
                else f"does not listen on {name}"
            )
