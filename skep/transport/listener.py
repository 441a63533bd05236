"""Accept TCP connections and perform their TLS handshakes, with bounded time and memory.

A handshake takes about 2 ms of CPU, so thousands at once would starve established connections.
Each turn of the event loop therefore gives them one time slice. The newest connections go first:
during a connection storm, the longest-waiting clients are about to time out anyway.
"""

from __future__ import annotations

import asyncio
import os
import resource
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import Final

import structlog

from skep.process.accept_loop import AcceptLoop
from skep.process.time_slice import TimeSlice
from skep.transport.connection import describe_os_error
from skep.transport.tcp_info import has_unread_input, is_established, measure_input_wait_s
from skep.transport.tls_sockets import close_tls_socket

log = structlog.get_logger(__name__)

URGENT_PROTOCOL: Final = "skep-urgent"
"""An ALPN protocol that clients offer to prioritize their handshake. It is never selected."""

HANDSHAKE_TIMEOUT_S: Final = 10.0
_BACKLOG: Final = 65_535  # the kernel lowers it to net.core.somaxconn
_MAX_STARTED_HANDSHAKES: Final = 2_048  # each holds about 60 KB
_RESERVED_FILES: Final = 256  # for Raft's log, snapshots and the HTTP API
_LOG_INTERVAL_S: Final = 60.0
_PEEK_BYTES: Final = 4096
_WILDCARD_HOSTS: Final = ("", "0.0.0.0", "::")  # noqa: S104 - only used for comparison


def split_address(address: str) -> tuple[str, int]:
    """Split host:port into host and port. Errors: OSError."""
    host, _, port = address.rpartition(":")
    if not port.isdecimal() or len(port) > 5 or int(port) > 65_535:
        raise OSError("the address has no valid port")
    return host.strip("[]"), int(port)


async def bind(address: str) -> list[socket.socket]:
    """Listen on each address of host:port; a wildcard covers IPv4 and IPv6. Errors: OSError."""
    host, port = split_address(address)
    if host in _WILDCARD_HOSTS:
        is_dual_stack = socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if is_dual_stack else socket.AF_INET
        return [
            socket.create_server(
                ("", port), family=family, backlog=_BACKLOG, dualstack_ipv6=is_dual_stack
            )
        ]
    resolved = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    sockets, errors = [], []
    for family, *_, target in dict.fromkeys(resolved):
        try:
            sockets.append(socket.create_server(target, family=family, backlog=_BACKLOG))
        except OSError as error:
            errors.append(error)
    if not sockets:
        raise errors[0]
    return sockets


class _Handshake:
    """An accepted connection whose TLS handshake has not completed."""

    __slots__ = ("socket", "timer")

    timer: asyncio.TimerHandle

    def __init__(self, tcp_socket: socket.socket) -> None:
        self.socket = tcp_socket  # replaced by an SSLSocket once the handshake starts


class TlsListener:
    """Accepts connections and passes each to `on_connection` after its TLS handshake.

    get_context:        returns the TLS configuration for a new handshake.
    count_connections:  returns the number of established connections that are still open.
    on_wait:            called on each turn with the oldest handshake's queueing delay in seconds.
    """

    def __init__(
        self,
        sockets: list[socket.socket],
        get_context: Callable[[], ssl.SSLContext],
        on_connection: Callable[[ssl.SSLSocket], None],
        count_connections: Callable[[], int],
        on_wait: Callable[[float], None],
    ) -> None:
        self._get_context = get_context
        self._on_connection = on_connection
        self._count_connections = count_connections
        self._on_wait = on_wait
        self._loop = asyncio.get_running_loop()
        # Ordered sets, oldest first. The last two hold the handshakes whose sockets are ready.
        self._pending: dict[_Handshake, None] = {}
        self._started: dict[_Handshake, None] = {}
        self._ready_priority: dict[_Handshake, None] = {}
        self._ready: dict[_Handshake, None] = {}
        self._is_turn_scheduled = False
        self._next_log_s = 0.0
        self._accept_loops = [
            AcceptLoop(listening, self._on_accepted, self._on_accept_error) for listening in sockets
        ]

    def close(self) -> None:
        """Stop listening, and drop the unfinished handshakes."""
        for accept_loop in self._accept_loops:
            accept_loop.close()
        for handshake in list(self._pending):
            self._drop(handshake)

    def _on_accepted(self, tcp_socket: socket.socket) -> None:
        self._add(tcp_socket)
        file_limit = _read_file_limit()
        max_connections = file_limit - min(_RESERVED_FILES, file_limit // 2)
        if len(self._pending) + self._count_connections() > max_connections:
            self._drop(next(iter(self._pending)))
            self._log_refusal(f"{max_connections} connections are open")

    def _on_accept_error(self, error: OSError) -> None:
        self._log_refusal(describe_os_error(error))

    def _log_refusal(self, reason: str) -> None:
        if self._loop.time() >= self._next_log_s:
            self._next_log_s = self._loop.time() + _LOG_INTERVAL_S
            log.error(
                "rpc.connections_refused",
                reason=reason,
                open_files_limit=_read_file_limit(),
                remedy="raise the hard limit of open files (LimitNOFILE, ulimit -Hn)",
            )

    def _add(self, tcp_socket: socket.socket) -> None:
        tcp_socket.setblocking(False)  # noqa: FBT003 - positional only
        tcp_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        handshake = _Handshake(tcp_socket)
        self._start_timer(handshake)
        self._pending[handshake] = None
        self._loop.add_reader(tcp_socket.fileno(), self._on_ready, handshake)

    def _start_timer(self, handshake: _Handshake) -> None:
        handshake.timer = self._loop.call_later(HANDSHAKE_TIMEOUT_S, self._on_timeout, handshake)

    def _on_timeout(self, handshake: _Handshake) -> None:
        """Drop a timed-out handshake, unless this server has yet to read the client's data."""
        if is_established(handshake.socket) and has_unread_input(handshake.socket):
            self._start_timer(handshake)
        else:
            self._drop(handshake)

    def _on_ready(self, handshake: _Handshake) -> None:
        self._stop_polling(handshake)
        has_priority = handshake in self._started or _is_urgent(handshake.socket)
        (self._ready_priority if has_priority else self._ready)[handshake] = None
        self._schedule_turn()

    def _schedule_turn(self) -> None:
        if not self._is_turn_scheduled:
            self._is_turn_scheduled = True
            self._loop.call_soon(self._run_turn)

    def _run_turn(self) -> None:
        self._is_turn_scheduled = False
        for ready in filter(None, (self._ready_priority, self._ready)):
            self._on_wait(measure_input_wait_s(next(iter(ready)).socket))
        time_slice = TimeSlice()
        while ready := self._ready_priority or self._ready:
            self._advance_handshake(ready.popitem()[0])
            if time_slice.is_over():
                self._schedule_turn()
                return

    def _advance_handshake(self, handshake: _Handshake) -> None:
        if not is_established(handshake.socket):
            self._drop(handshake)
            return
        try:
            tls_socket = self._start(handshake)
            tls_socket.do_handshake()
        except ssl.SSLWantReadError:
            self._loop.add_reader(handshake.socket.fileno(), self._on_ready, handshake)
        except ssl.SSLWantWriteError:
            self._loop.add_writer(handshake.socket.fileno(), self._on_ready, handshake)
        except OSError as error:
            log.debug("rpc.handshake_failed", reason=describe_os_error(error))
            # Closing a socket with unread input resets it, which can discard the TLS alert.
            with suppress(OSError):
                os.read(handshake.socket.fileno(), _PEEK_BYTES)
            self._drop(handshake)
        else:
            self._remove(handshake)
            self._on_connection(tls_socket)

    def _start(self, handshake: _Handshake) -> ssl.SSLSocket:
        """Return a handshake's TLS socket, creating it on first use."""
        if not isinstance(handshake.socket, ssl.SSLSocket):
            if len(self._started) >= _MAX_STARTED_HANDSHAKES:
                self._drop(next(iter(self._started)))
            self._started[handshake] = None
            handshake.socket = self._get_context().wrap_socket(
                handshake.socket, server_side=True, do_handshake_on_connect=False
            )
        return handshake.socket

    def _drop(self, handshake: _Handshake) -> None:
        self._remove(handshake)
        if handshake.socket.fileno() >= 0:  # `wrap_socket` closes the socket if it fails
            self._stop_polling(handshake)
            close_tls_socket(handshake.socket)

    def _remove(self, handshake: _Handshake) -> None:
        handshake.timer.cancel()
        for handshakes in (self._pending, self._started, self._ready_priority, self._ready):
            handshakes.pop(handshake, None)

    def _stop_polling(self, handshake: _Handshake) -> None:
        self._loop.remove_reader(handshake.socket.fileno())
        self._loop.remove_writer(handshake.socket.fileno())


def _read_file_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def _is_urgent(tcp_socket: socket.socket) -> bool:
    """Return whether a ClientHello asks for priority. A client that lies only jumps the queue."""
    try:
        return URGENT_PROTOCOL.encode() in tcp_socket.recv(_PEEK_BYTES, socket.MSG_PEEK)
    except OSError:
        return False
