"""Abort the connections to tasks whose node has stopped responding.

HAProxy treats an aborted socket as a connection reset: it retries idempotent requests on another
task, and fails all other requests. HAProxy's `shutdown sessions` command would fail both kinds.
Without the abort, the kernel would keep retransmitting a request for 15 minutes.

This module does not log: the standby server runs it, and starts faster without the log library.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Final, Never

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.core.haproxy.backends import parse_server_address
from engine.gateway.core.haproxy.dead_peers import (
    SHOW_FD,
    TcpConnection,
    parse_retryable_connections,
    should_abort,
)
from engine.gateway.haproxy.runtime_api import RuntimeApi
from engine.gateway.haproxy.tcp_sockets import abort_connections, list_unanswered_connections
from skep.process.clock import Clock

_DAEMON_DOWN_POLL_S: Final = 0.25
SLOW_POLL_S: Final = 2.0
_BACKOFF_FACTOR: Final = 4


async def abort_dead_connections(
    api: RuntimeApi, namespace: Path, removed_servers: Collection[str] = ()
) -> int:
    """Abort the gateway's connections to unresponsive tasks, and count them. Errors: OSError."""
    removed = set(map(parse_server_address, removed_servers))
    connections = await run_in_new_thread(lambda: list_unanswered_connections(namespace))

    def select(is_retryable: Callable[[TcpConnection], bool]) -> list[bytes]:
        return [
            handle
            for handle, connection in connections.items()
            if should_abort(
                connection,
                is_retryable=is_retryable(connection),
                is_removed=(connection.address, connection.port) in removed,
            )
        ]

    # `show fd` lists all of HAProxy's connections, so skip it if there is no candidate to abort.
    if not select(lambda _: True):
        return 0
    retryable = parse_retryable_connections((await api.run([SHOW_FD]))[0])
    if handles := select(lambda tcp: (tcp.local_port, tcp.address, tcp.port) in retryable):
        await run_in_new_thread(lambda: abort_connections(namespace, handles))
    return len(handles)


async def watch_without_daemon(directory: Path, namespace: Path, clock: Clock) -> Never:
    """Abort dead connections until cancelled, while the daemon is down and cannot remove tasks."""
    api = RuntimeApi(directory)
    while True:
        started_s = clock.now_s()
        with suppress(OSError):  # HAProxy may be restarting
            await abort_dead_connections(api, namespace)
        await clock.sleep(compute_poll_delay_s(_DAEMON_DOWN_POLL_S, clock.now_s() - started_s))


def compute_poll_delay_s(interval_s: float, elapsed_s: float) -> float:
    """Return the delay before the next poll, backing off if the last poll was slow."""
    return min(max(interval_s, _BACKOFF_FACTOR * elapsed_s), SLOW_POLL_S)
