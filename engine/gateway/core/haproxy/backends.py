"""Build the HAProxy backends and servers for one route.

Each route occupies a slot: a preallocated port and set of backends (see `slots.py`). The stable
and the canary tasks (the two sides of a rollout) each have one backend for gRPC and one for other
requests, because an HAProxy server speaks only one protocol. Outside a rollout, gRPC uses a fifth
backend, which avoids the cost of the Lua filter that reads trailers.

Each side also has a backend (`*.repeatable`) for idempotent requests, which are safe to retry (see
`rules.py`). That backend has servers only if the route enables retries, and gets new requests only
while the side has more than one task. It times out quickly on an unresponsive node, and retries on
another task. Other backends have no such timeout, since it would make their requests fail.
"""

from __future__ import annotations

from ipaddress import ip_address
from typing import Final

from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import Side, TaskProtocol

_RETRYABLE_SUFFIX: Final = ".repeatable"
_BACKEND_SUFFIXES: Final = (
    *("stable", "stable.grpc", "canary", "canary.grpc", "grpc"),
    *(f"stable{_RETRYABLE_SUFFIX}", f"canary{_RETRYABLE_SUFFIX}"),
)
_COMMON_OPTIONS: Final = (
    # Passive health checking: failed connections take a server out of rotation, and active checks
    # bring it back. A healthy task receives almost no checks.
    "check inter 24h fastinter 250ms downinter 250ms rise 1 fall 3 observe layer4 error-limit 1 "
    # By default, HAProxy 2.6 does not reuse connections to dynamically added servers. Idle
    # connections are closed before typical keep-alive timeouts (2 s or more), so that no request
    # is sent on a connection that the task is closing.
    "pool-max-conn -1 pool-purge-delay 500ms"
)
_SERVER_OPTIONS: Final = f"{_COMMON_OPTIONS} on-error fail-check"
# A request is retried only once, so mark a task down at its first failed connection. If it was only
# busy, the next check brings it back. If all tasks are down, the regular backend takes over.
_RETRYABLE_SERVER_OPTIONS: Final = f"{_COMMON_OPTIONS} on-error mark-down"
RETRYABLE_SETTINGS: Final = (
    "retry-on conn-failure empty-response",
    # A request may have crashed its task, so it is retried on at most one other task. HAProxy
    # counts failed connections against the same limit.
    "retries 1",
    # Long enough for one SYN retransmission, and for node probes to remove all tasks of an
    # unreachable node, so that the retry does not go to another task on that node.
    "timeout connect 1300ms",
    # TCP keep-alive probes, which the task's kernel answers however slow the task is. No probe is
    # sent while data is unacknowledged, and dynamically added servers do not support `tcp-ut`, so
    # `dead_peers.py` covers that case.
    "srvtcpka-idle 1s",
    "srvtcpka-intvl 1s",
    "srvtcpka-cnt 2",
    # Buffer the body: HAProxy retries only requests that it received in full before connecting.
    "http-request wait-for-body time 24d if { req.hdr_val(content-length) gt 0 }",
)


def list_slot_backends(number: int) -> list[str]:
    """Return the names of a slot's backends."""
    return [f"{number}.{suffix}" for suffix in _BACKEND_SUFFIXES]


def needs_trailer_filter(backend: str) -> bool:
    """Return whether a backend needs the Lua filter that counts gRPC errors in trailers."""
    return backend.endswith(("stable.grpc", "canary.grpc"))


def render_sticky_rule(backend: str) -> str:
    """Return a backend's rule that selects the task of the user's cookie; see `sticky.py`."""
    position = 4 if backend.endswith("grpc") else 3
    return f"use-server %[var(txn.task),field({position},|)] if {{ var(txn.task) -m found }}"


def is_retryable_backend(backend: str) -> bool:
    """Return whether a backend retries a request if its connection is lost."""
    return backend.endswith(_RETRYABLE_SUFFIX)


def parse_slot_number(backend: str) -> int:
    """Extract the slot number from a backend name."""
    return int(backend.partition(".")[0])


def parse_task_id(server: str) -> str:
    """Extract the task id from a server name."""
    return server.partition(":")[0]


def parse_server_address(server: str) -> tuple[str, int]:
    """Extract the task's address and port from a server name."""
    address, port, _ = server.partition(":")[2].rsplit(":", 2)
    return address, int(port)


def is_http1_server(server: str) -> bool:
    """Return whether a server uses HTTP/1, where a connection carries one request at a time."""
    return server.endswith(":h1")


def list_side_tasks(route: ProxyRoute, side: Side) -> list[str]:
    """Return the ids of a route's stable or canary tasks."""
    canaries = set(route.http.split.canaries if route.http.split else ())
    return [task_id for task_id in route.tasks if (task_id in canaries) == (side is Side.CANARY)]


def get_side_backends(slot: RouteSlot, side: Side) -> tuple[str, str]:
    """Return the names of the HTTP and gRPC backends for the stable or canary tasks."""
    http_backend = f"{slot.number}.{side}"
    if slot.route is None or slot.route.http.protocol is TaskProtocol.HTTP1:
        return http_backend, http_backend
    return http_backend, f"{http_backend}.grpc" if slot.route.http.split else f"{slot.number}.grpc"


def get_retryable_backend(slot: RouteSlot, side: Side) -> str | None:
    """Return the stable or canary backend for retryable requests; None if retries are off."""
    if slot.route is None or not slot.route.http.repeats_requests:
        return None
    return f"{slot.number}.{side}{_RETRYABLE_SUFFIX}"


def build_servers(slot: RouteSlot) -> dict[str, dict[str, str]]:
    """Return the settings of each server, by backend and name, for all of a slot's backends.

    A server's name includes its task, address, port and protocol, so servers are immutable.
    """
    servers: dict[str, dict[str, str]] = {
        backend: {} for backend in list_slot_backends(slot.number)
    }
    if (route := slot.route) is None:
        return servers
    # Until a task has been probed, assume that it speaks the same protocol as the probed tasks.
    is_http1_by_default = any(slot.speaks_http1.values()) or not slot.speaks_http1
    for side in Side:
        http_backend, grpc_backend = get_side_backends(slot, side)
        retryable_backend = get_retryable_backend(slot, side)
        for task_id in list_side_tasks(route, side):
            if route.http.protocol is TaskProtocol.AUTO:
                is_http1 = slot.speaks_http1.get(task_id, is_http1_by_default)
            else:
                is_http1 = route.http.protocol is TaskProtocol.HTTP1
            protocol = "h1" if is_http1 else "h2"
            servers[http_backend].update(_build_server(route, task_id, protocol))
            if retryable_backend is not None:
                servers[retryable_backend].update(
                    _build_server(route, task_id, protocol, _RETRYABLE_SERVER_OPTIONS)
                )
            if grpc_backend != http_backend:
                servers[grpc_backend].update(_build_server(route, task_id, "h2"))
    return servers


def choose_substitutes(slot: RouteSlot) -> dict[str, str]:
    """Return, for each of a slot's backends, the backend that has the tasks for its requests now.

    A request keeps its backend while it waits, as for its body, and a rollout may move on
    meanwhile. A canary stands in only if it has a share.
    """
    if (route := slot.route) is None:
        return {}
    substitutes, split = {}, route.http.split
    for backend in list_slot_backends(slot.number):
        side = Side.CANARY if Side.CANARY in backend.split(".") else Side.STABLE
        if not list_side_tasks(route, side):
            side = Side.CANARY if side is Side.STABLE and split and split.share else Side.STABLE
        http_backend, grpc_backend = get_side_backends(slot, side)
        retryable_backend = is_retryable_backend(backend) and get_retryable_backend(slot, side)
        is_grpc = backend.endswith("grpc")
        substitutes[backend] = grpc_backend if is_grpc else retryable_backend or http_backend
    return substitutes


def _build_server(
    route: ProxyRoute, task_id: str, protocol: str, options: str = _SERVER_OPTIONS
) -> dict[str, str]:
    address, port = ip_address(route.tasks[task_id]), route.http.port
    settings = f"ipv{address.version}@{address}:{port} proto {protocol} {options}"
    return {f"{task_id}:{address}:{port}:{protocol}": settings}
