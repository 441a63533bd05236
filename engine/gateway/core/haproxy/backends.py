"""The backends of a slot, and the servers that a route puts into them.

Each side has a backend for gRPC and one for all other requests, since a server speaks only one
protocol. Without a split, gRPC has a fifth backend, which is spared the cost of reading trailers.
"""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from api.types.gateway import Side, TaskProtocol
from engine.gateway.core.haproxy.slots import Slot
from engine.gateway.core.route import ProxyRoute

_KINDS: Final = ("stable", "stable.grpc", "canary", "canary.grpc", "grpc")
_SERVER_OPTIONS: Final = (
    # Failed connections of requests take a server out of rotation, and checks bring it back; a
    # healthy task sees almost no checks.
    "check inter 24h fastinter 250ms downinter 250ms rise 1 fall 3 "
    "observe layer4 error-limit 1 on-error fail-check "
    # HAProxy 2.6 reuses no connections to an added server by default. It closes idle ones before
    # the usual servers do (2 s and more), so that no request enters a connection that is closing.
    "pool-max-conn -1 pool-purge-delay 500ms"
)


def backends_of(number: int) -> list[str]:
    """Return the names of a slot's backends."""
    return [f"{number}.{kind}" for kind in _KINDS]


def reads_trailers(backend: str) -> bool:
    """Return whether a backend takes the gRPC calls that are counted."""
    return backend.endswith(("stable.grpc", "canary.grpc"))


def slot_number(backend: str) -> int:
    """Return the slot to which a backend belongs."""
    return int(backend.partition(".")[0])


def task_of(server: str) -> str:
    """Return the id of a server's task."""
    return server.partition(":")[0]


def tasks_of(route: ProxyRoute, side: Side) -> list[str]:
    """Return the ids of a route's tasks on one side."""
    canaries = set(route.http.split.canaries if route.http.split else ())
    return [task for task in route.tasks if (task in canaries) == (side is Side.CANARY)]


def backends_for(slot: Slot, side: Side) -> tuple[str, str]:
    """Return the backends that take a side's plain requests and its gRPC calls."""
    plain = f"{slot.number}.{side}"
    if slot.route is None or slot.route.http.protocol is TaskProtocol.HTTP1:
        return plain, plain
    return plain, f"{plain}.grpc" if slot.route.http.split else f"{slot.number}.grpc"


def servers_of(slot: Slot) -> dict[str, dict[str, str]]:
    """Return the settings of each server, by backend and name, for all of a slot's backends.

    The name of a server contains all that can vary, so a server never changes.
    """
    servers: dict[str, dict[str, str]] = {backend: {} for backend in backends_of(slot.number)}
    if (route := slot.route) is None:
        return servers
    # Until its probe has answered, a task is assumed to be like the others.
    default = any(slot.speaks_http1.values()) or not slot.speaks_http1
    for side in Side:
        plain, grpc = backends_for(slot, side)
        for task in tasks_of(route, side):
            if route.http.protocol is TaskProtocol.AUTO:
                is_http1 = slot.speaks_http1.get(task, default)
            else:
                is_http1 = route.http.protocol is TaskProtocol.HTTP1
            servers[plain].update(_server(route, task, "h1" if is_http1 else "h2"))
            if grpc != plain:
                servers[grpc].update(_server(route, task, "h2"))
    return servers


def _server(route: ProxyRoute, task: str, protocol: str) -> dict[str, str]:
    address, port = ip_address(route.tasks[task]), route.http.port
    settings = f"ipv{address.version}@{address}:{port} proto {protocol} {_SERVER_OPTIONS}"
    return {f"{task}:{address}:{port}:{protocol}": settings}
