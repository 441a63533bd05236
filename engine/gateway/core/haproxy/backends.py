"""The backends of a slot, and the servers that a route puts into them.

Each side has a backend for gRPC and one for all other requests, since a server speaks only one
protocol.
"""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from api.types.gateway import Side, TaskProtocol
from engine.gateway.core.haproxy.slots import Slot
from engine.gateway.core.route import Route

# Failed connections of requests take a server out of rotation, and checks bring it back; a healthy
# task sees almost no checks. Idle connections are closed before the usual servers close them (2 s
# and more), so that no request is sent into a connection that is closing.
_SERVER_OPTIONS: Final = (
    "check inter 24h fastinter 250ms downinter 250ms rise 1 fall 3 "
    "observe layer4 error-limit 1 on-error fail-check pool-purge-delay 500ms"
)


def backend_name(number: int, side: Side, *, is_grpc: bool = False) -> str:
    """Return the name of one of a slot's backends."""
    return f"{number}.{side}.grpc" if is_grpc else f"{number}.{side}"


def slot_number(backend: str) -> int:
    """Return the slot to which a backend belongs."""
    return int(backend.partition(".")[0])


def task_of(server: str) -> str:
    """Return the id of a server's task."""
    return server.partition(":")[0]


def tasks_of(route: Route, side: Side) -> list[str]:
    """Return the ids of a route's tasks on one side."""
    canaries = set(route.http.split.canaries if route.http.split else ())
    return [task for task in route.tasks if (task in canaries) == (side is Side.CANARY)]


def backends_for(slot: Slot, side: Side) -> tuple[str, str]:
    """Return the backends that take a side's plain requests and its gRPC calls."""
    has_grpc = slot.route is not None and slot.route.http.protocol is not TaskProtocol.HTTP1
    return backend_name(slot.number, side), backend_name(slot.number, side, is_grpc=has_grpc)


def servers_of(slot: Slot) -> dict[str, dict[str, str]]:
    """Return the settings of each server, by backend and name, for all of a slot's backends.

    The name of a server contains all that can vary, so a server never changes.
    """
    servers: dict[str, dict[str, str]] = {
        backend_name(slot.number, side, is_grpc=is_grpc): {}
        for side in Side
        for is_grpc in (False, True)
    }
    if (route := slot.route) is None:
        return servers
    # Until its probe has answered, a task is taken to be like the others.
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


def _server(route: Route, task: str, protocol: str) -> dict[str, str]:
    address, port = ip_address(route.tasks[task]), route.http.port
    settings = f"ipv{address.version}@{address}:{port} proto {protocol} {_SERVER_OPTIONS}"
    return {f"{task}:{address}:{port}:{protocol}": settings}
