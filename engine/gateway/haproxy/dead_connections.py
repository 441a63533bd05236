"""Abort the connections to tasks whose node has stopped responding.

HAProxy treats an aborted socket as a connection reset: it retries idempotent requests on another
task, and fails all other requests. HAProxy's `shutdown sessions` command would fail both kinds.
Without the abort, the kernel would keep retransmitting a request for 15 minutes.
"""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
from collections.abc import Callable, Collection, Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import Final, Never

import structlog

from engine.adapters.own_thread import run_in_new_thread
from engine.gateway.core.haproxy.backends import parse_server_address
from engine.gateway.core.haproxy.dead_peers import (
    SHOW_FD,
    TcpConnection,
    parse_retryable_connections,
    should_abort,
)
from engine.gateway.haproxy.runtime_api import RuntimeApi
from engine.gateway.haproxy.worker import HaProxyWorker
from engine.networks.adapters.netlink_attributes import parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket
from engine.networks.adapters.netns import enter_network
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_FAST_POLL_S: Final = 0.1
_FAST_POLLS: Final = 20
_SLOW_POLL_S: Final = 2.0
_DAEMON_DOWN_POLL_S: Final = 0.25
_BACKOFF_FACTOR: Final = 4


class DeadConnectionReaper:
    """Polls open connections to removed tasks, and aborts those that are dead."""

    def __init__(self, clock: Clock, get_worker: Callable[[], HaProxyWorker | None]) -> None:
        self._clock = clock
        self._get_worker = get_worker
        self._routes_changed = asyncio.Event()

    def notify_routes_changed(self) -> None:
        """Wake the reaper after a route change, which may have removed tasks."""
        self._routes_changed.set()

    async def run(self, namespace: Path) -> Never:
        """Abort dead connections until cancelled."""
        while True:
            await self._routes_changed.wait()
            try:
                await self._poll(namespace)
            except OSError as error:
                log.info("gateway.connections_not_checked", reason=str(error))

    async def _poll(self, namespace: Path) -> None:
        polls = 0
        while True:
            if self._routes_changed.is_set():
                self._routes_changed.clear()
                polls = 0
            worker = self._get_worker()
            if worker is None or not (servers := await worker.list_busy_disabled_servers()):
                return
            started_s = self._clock.now_s()
            await abort_dead_connections(worker.api, namespace, servers)
            polls += 1
            await self._clock.sleep(
                _compute_poll_delay_s(_FAST_POLL_S, self._clock.now_s() - started_s)
            )
            if polls >= _FAST_POLLS:
                await wait_first(self._clock.sleep(_SLOW_POLL_S), self._routes_changed.wait())


async def abort_dead_connections(
    api: RuntimeApi, namespace: Path, removed_servers: Collection[str] = ()
) -> None:
    """Abort the gateway's connections to unresponsive tasks. Errors: OSError."""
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
        return
    retryable = parse_retryable_connections((await api.run([SHOW_FD]))[0])
    if handles := select(lambda tcp: (tcp.local_port, tcp.address, tcp.port) in retryable):
        await run_in_new_thread(lambda: abort_connections(namespace, handles))
        log.info("gateway.connections_aborted", count=len(handles))


async def abort_connections_to(namespace: Path, addresses: Collection[str]) -> None:
    """Abort the connections that the gateway has opened to these tasks, even if they respond."""

    def abort() -> None:
        # A task can also be a client. Such a connection has the local port of a listener.
        listening = {tcp.local_port for tcp in _list_sockets(namespace, _LISTENING).values()}
        handles = [
            handle
            for handle, tcp in _list_sockets(namespace, _ESTABLISHED).items()
            if tcp.address in addresses and tcp.local_port not in listening
        ]
        abort_connections(namespace, handles)

    try:
        await run_in_new_thread(abort)
    except OSError as error:
        log.warning("gateway.connections_not_aborted", reason=str(error))


async def watch_without_daemon(directory: Path, namespace: Path, clock: Clock) -> Never:
    """Abort dead connections until cancelled, while the daemon is down and cannot remove tasks."""
    api = RuntimeApi(directory)
    while True:
        started_s = clock.now_s()
        with suppress(OSError):  # HAProxy may be restarting
            await abort_dead_connections(api, namespace)
        await clock.sleep(_compute_poll_delay_s(_DAEMON_DOWN_POLL_S, clock.now_s() - started_s))


def _compute_poll_delay_s(interval_s: float, elapsed_s: float) -> float:
    """Return the delay before the next poll, backing off if the last poll was slow."""
    return min(max(interval_s, _BACKOFF_FACTOR * elapsed_s), _SLOW_POLL_S)


# List and abort the TCP connections of a network namespace, as `ss` does.
#
# These functions are blocking, and leave the calling thread in the namespace. A connection's
# "handle" is the sock_diag request payload that identifies its socket.
# Source:  linux/inet_diag.h, linux/tcp.h.

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY, _SOCK_DESTROY = 20, 21
_REQUEST_WITH_ACK: Final = 0x5
_INET_DIAG_INFO: Final = 2
_ESTABLISHED: Final = 1 << 1
_LISTENING: Final = 1 << 10
_REQUEST: Final = struct.Struct("=BBBxI48s")  # family, protocol, extensions, states, socket id
_RESPONSE: Final = struct.Struct("=3xB48s20x")  # unanswered retransmissions or probes, socket id
_SOCKET_ID: Final = struct.Struct("!HH16x16s12x")  # local port, remote port, remote address
# Retransmits, probes; ms since the last data sent, data received and ACK received; RTT in µs.
_TCP_INFO: Final = struct.Struct("=2xBB40xI4xII8xI")


def list_unanswered_connections(namespace: Path) -> dict[bytes, TcpConnection]:
    """Return connections with unacknowledged retransmits or probes, by handle. Errors: OSError."""
    return _list_sockets(namespace, _ESTABLISHED, only_unanswered=True)


def _list_sockets(
    namespace: Path, states: int, *, only_unanswered: bool = False
) -> dict[bytes, TcpConnection]:
    enter_network(namespace)
    connections = {}
    with closing(NetlinkSocket(_NETLINK_SOCK_DIAG)) as netlink:
        for family in (socket.AF_INET, socket.AF_INET6):
            for response in netlink.dump(_SOCK_DIAG_BY_FAMILY, _pack_request(family, b"", states)):
                unanswered, socket_id = _RESPONSE.unpack_from(response)
                if unanswered or not only_unanswered:
                    info = dict(parse_attributes(response[_RESPONSE.size :]))[_INET_DIAG_INFO]
                    handle = _pack_request(family, socket_id)
                    connections[handle] = _parse_connection(family, socket_id, info)
    return connections


def abort_connections(namespace: Path, handles: Iterable[bytes]) -> None:
    """Abort the given connections, ignoring any that are already closed. Errors: OSError."""
    enter_network(namespace)
    with closing(NetlinkSocket(_NETLINK_SOCK_DIAG)) as netlink:
        for handle in handles:
            message = NetlinkMessage(_SOCK_DESTROY, _REQUEST_WITH_ACK, handle)
            netlink.send(message, ignore={errno.ENOENT, errno.ESTALE})


def _pack_request(family: int, socket_id: bytes, states: int = _ESTABLISHED) -> bytes:
    extensions = 1 << (_INET_DIAG_INFO - 1)
    return _REQUEST.pack(family, socket.IPPROTO_TCP, extensions, states, socket_id)


def _parse_connection(family: int, socket_id: bytes, info: bytes) -> TcpConnection:
    local_port, port, address = _SOCKET_ID.unpack(socket_id)
    retransmits, probes, sent_ms, received_ms, acked_ms, round_trip_us = _TCP_INFO.unpack_from(info)
    return TcpConnection(
        local_port=local_port,
        address=socket.inet_ntop(family, address[:4] if family == socket.AF_INET else address),
        port=port,
        retransmits=retransmits,
        probes=probes,
        since_ack_s=acked_ms / 1e3,
        round_trip_s=round_trip_us / 1e6,
        awaits_response=sent_ms <= received_ms,
    )
