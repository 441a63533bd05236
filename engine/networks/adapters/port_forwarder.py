"""Start the userland proxy when the first client connects, and pass it the listening sockets."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from subprocess import DEVNULL, Popen

import structlog

from engine.adapters.forwarding.worker import ACK, FORWARD_COMMAND, MESSAGE_BYTES
from engine.adapters.worker_launcher import worker_command
from skep.process import linux

log = structlog.get_logger(__name__)

_REPLY_TIMEOUT_S = 10.0
_RESTART_DELAY_S = 1.0
_BACKLOG = 4096


@dataclass(frozen=True, slots=True)
class _Listener:
    """A bound socket that accepts clients, and the container address to forward them to."""

    socket: socket.socket
    protocol: str
    target: tuple[str, int]


class PortForwarder:
    """Controls the single userland proxy process, which forwards traffic to containers.

    The process is started on the first client connection, so most hosts never run it. Methods are
    called from the event loop, and one background thread sends their commands in call order.
    """

    def __init__(self) -> None:
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="forwarder")
        self._listeners: dict[int, _Listener] = {}
        self._last_key = 0
        self._is_running = False
        self._is_closed = False
        self._pidfd = -1
        # Used only by the executor's thread.
        self._process: Popen[bytes] | None = None
        self._control_socket: socket.socket | None = None

    def add(self, sock: socket.socket, protocol: str, target: tuple[str, int]) -> int:
        """Forward the traffic of a bound socket; return the key for `remove`. Errors: OSError."""
        if protocol == "tcp":
            # Old connections may still be bound to the address.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.listen(_BACKLOG)
        self._last_key += 1
        listener = _Listener(sock, protocol, target)
        if self._is_running:
            self._send_listener(self._last_key, listener)
        else:
            asyncio.get_running_loop().add_reader(sock, self._on_first_client)
        self._listeners[self._last_key] = listener
        return self._last_key

    def remove(self, key: int, on_closed: Callable[[], object] = lambda: None) -> None:
        """Have the proxy close a socket and its connections; call `on_closed` once it has."""
        listener = self._listeners.pop(key)
        if self._is_running:
            self._executor.submit(self._send_command, f"drop {key}", None).add_done_callback(
                lambda _: on_closed()
            )
        else:
            asyncio.get_running_loop().remove_reader(listener.socket)
            on_closed()

    def close(self) -> None:
        """Disconnect from the proxy, which frees its ports and exits when no connection remains."""
        self._is_closed = True
        loop = asyncio.get_running_loop()
        for listener in self._listeners.values():
            loop.remove_reader(listener.socket)
        self._listeners.clear()
        self._executor.submit(self._disconnect)
        self._executor.shutdown(wait=True)
        self._close_pidfd()

    def _on_first_client(self) -> None:
        """Start the proxy when the first client connects, and send it the listening sockets."""
        loop = asyncio.get_running_loop()
        self._is_running = True
        self._executor.submit(self._start, loop)
        for key, listener in self._listeners.items():
            loop.remove_reader(listener.socket)
            self._send_listener(key, listener)

    def _send_listener(self, key: int, listener: _Listener) -> None:
        # The caller may close its socket before the executor sends the command.
        sock = listener.socket.dup()
        address, port = listener.target
        command = f"{FORWARD_COMMAND} {key} {listener.protocol} {address} {port}"
        self._executor.submit(self._send_command, command, sock).add_done_callback(
            lambda _: sock.close()
        )

    def _watch_pidfd(self, pidfd: int) -> None:
        self._pidfd = pidfd
        if self._is_closed:
            self._close_pidfd()
        else:
            asyncio.get_running_loop().add_reader(pidfd, self._on_exit)

    def _close_pidfd(self) -> None:
        if self._pidfd >= 0:
            asyncio.get_running_loop().remove_reader(self._pidfd)
            os.close(self._pidfd)
            self._pidfd = -1

    def _on_exit(self) -> None:
        """Handle the proxy's exit. Delay the restart, in case a client caused a crash."""
        log.warning("network.forwarder_ended")
        self._close_pidfd()
        asyncio.get_running_loop().call_later(_RESTART_DELAY_S, self._wait_for_clients)

    def _wait_for_clients(self) -> None:
        self._is_running = False
        for listener in self._listeners.values():
            asyncio.get_running_loop().add_reader(listener.socket, self._on_first_client)

    def _start(self, loop: asyncio.AbstractEventLoop) -> None:
        self._disconnect()
        daemon_end, child_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        daemon_end.settimeout(_REPLY_TIMEOUT_S)
        command = worker_command("forwarding", str(child_end.fileno()))
        try:
            with child_end:
                self._process = Popen(
                    command, pass_fds=[child_end.fileno()], stdin=DEVNULL, start_new_session=True
                )
            pidfd = linux.pidfd_open(self._process.pid)
        except OSError as error:
            log.warning("network.forwarder_not_started", error=error.strerror)
            daemon_end.close()
            loop.call_soon_threadsafe(loop.call_later, _RESTART_DELAY_S, self._wait_for_clients)
            return
        self._control_socket = daemon_end
        loop.call_soon_threadsafe(self._watch_pidfd, pidfd)

    def _send_command(self, command: str, sock: socket.socket | None) -> None:
        """Send a command to the proxy; kill the proxy if it does not acknowledge the command."""
        if self._control_socket is None or self._process is None:
            return
        try:
            socket.send_fds(
                self._control_socket, [command.encode()], [sock.fileno()] if sock else []
            )
            is_acked = self._control_socket.recv(MESSAGE_BYTES) == ACK
        except OSError:
            is_acked = False
        if not is_acked:
            self._process.kill()

    def _disconnect(self) -> None:
        """Disconnect from the proxy, if it is running, and wait until it has closed its sockets."""
        if self._control_socket is not None:
            with suppress(OSError), self._control_socket as control:
                control.shutdown(socket.SHUT_WR)
                control.recv(MESSAGE_BYTES)
        if self._process is not None:
            self._process.poll()
        self._control_socket = self._process = None
