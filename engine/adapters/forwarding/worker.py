"""The userland proxy process, run as `forwarding FD`. FD is a seqpacket socket to the daemon.

The daemon sends one command at a time. The forward command (`lead`) passes a bound socket with
SCM_RIGHTS:
  lead KEY tcp|udp ADDRESS PORT   forward the socket's traffic to a container's address and port
  drop KEY                        close the socket and its connections
Each command is acknowledged on completion. When the daemon exits, the listening sockets are closed
immediately, so that the next daemon can bind the ports; open TCP connections continue.
"""

from __future__ import annotations

import array  # noqa: F401 - for `recv_fds`: `nobody` may lack access to Python's files
import contextlib
import os
import resource
import selectors
import socket
import time

from engine.adapters.forwarding.datagrams import DatagramPort
from engine.adapters.forwarding.fd_budget import FdBudget
from engine.adapters.forwarding.streams import StreamPort

TYPE_CHECKING = False  # avoids importing `typing`, which is slow to import
if TYPE_CHECKING:
    from collections.abc import Callable

ACK = b"done"
FORWARD_COMMAND = "lead"
MESSAGE_BYTES = 256
_SWEEP_INTERVAL_S = 10.0
_NOBODY_ID = 65534


class UserlandProxy:
    """Serves the forwarded ports and the daemon's commands in a single selector loop."""

    def __init__(self, control: socket.socket, fd_limit: int) -> None:
        self._control = control
        self._budget = FdBudget(fd_limit)
        self._selector = selectors.DefaultSelector()
        self._ports: dict[str, StreamPort | DatagramPort] = {}
        self._has_daemon = True
        self._selector.register(control, selectors.EVENT_READ, self._on_command)

    def run(self) -> None:
        """Serve until the daemon has exited and the last connection is closed."""
        next_sweep_s = time.monotonic() + _SWEEP_INTERVAL_S
        registered = self._selector.get_map()
        while self._has_daemon or any(port.is_busy() for port in self._ports.values()):
            for key, events in self._selector.select(_SWEEP_INTERVAL_S):
                # An earlier event of this round may have closed the socket.
                if registered.get(key.fd) is key:
                    callback: Callable[[int], None] = key.data
                    callback(events)
            if time.monotonic() > next_sweep_s:
                next_sweep_s = time.monotonic() + _SWEEP_INTERVAL_S
                for port in self._ports.values():
                    port.sweep()

    def _on_command(self, _: int) -> None:
        try:
            message, fds, _flags, _from = socket.recv_fds(self._control, MESSAGE_BYTES, 1)
        except ConnectionError:
            message, fds = b"", []
        if not message:
            self._on_daemon_exit()
            return
        command, key, *rest = message.decode().split()
        if command == FORWARD_COMMAND:
            self._add_port(key, socket.socket(fileno=fds[0]), *rest)
        elif key in self._ports:
            self._ports.pop(key).close()
        with contextlib.suppress(OSError):
            self._control.send(ACK)

    def _add_port(
        self, key: str, listener: socket.socket, protocol: str, address: str, port: str
    ) -> None:
        listener.settimeout(0)
        port_class = StreamPort if protocol == "tcp" else DatagramPort
        self._ports[key] = port_class(self._selector, self._budget, listener, (address, int(port)))

    def _on_daemon_exit(self) -> None:
        for port in self._ports.values():
            port.close_listener()
        self._selector.unregister(self._control)
        # Closing the control socket signals to the daemon that the ports are free.
        self._control.close()
        self._has_daemon = False
        # Release the inherited stdio, so that readers of the daemon's output get EOF now.
        devnull = os.open(os.devnull, os.O_RDWR)
        for fd in range(3):
            os.dup2(devnull, fd)


def main(arguments: list[str]) -> None:
    """Raise the file descriptor limit, drop privileges to the user `nobody`, and run the proxy."""
    fd_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (fd_limit, fd_limit))
    proxy = UserlandProxy(socket.socket(fileno=int(arguments[0])), fd_limit)
    with contextlib.suppress(OSError):
        os.setgroups([])
        os.setgid(_NOBODY_ID)
        os.setuid(_NOBODY_ID)
    proxy.run()
