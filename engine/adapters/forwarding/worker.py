"""The forwarding process: the worker `forwarding FD`, FD being a seqpacket socket to the daemon.

The daemon sends one message at a time; the descriptor of a bound socket comes with each `lead`:
  lead KEY tcp|udp ADDRESS PORT   forward the socket's traffic to a container's address and port
  drop KEY                        close the socket and its connections
Each is acknowledged when it is done. When the daemon exits, the listening sockets are closed
immediately, so that the next daemon can bind the ports; open TCP connections continue.
"""

from __future__ import annotations

import contextlib
import os
import resource
import selectors
import socket
import time

from engine.adapters.forwarding.datagrams import DatagramPort
from engine.adapters.forwarding.fd_budget import FdBudget
from engine.adapters.forwarding.streams import StreamPort

TYPE_CHECKING = False  # the module typing costs milliseconds
if TYPE_CHECKING:
    from collections.abc import Callable

DONE = b"done"
MESSAGE_BYTES = 256
_SWEEP_S = 10.0
_NOBODY = 65534


class UserlandProxy:
    """Ports by the daemon's keys, and the loop that serves them."""

    def __init__(self, control: socket.socket, descriptors: int) -> None:
        self._control = control
        self._budget = FdBudget(descriptors)
        self._selector = selectors.DefaultSelector()
        self._ports: dict[str, StreamPort | DatagramPort] = {}
        self._has_daemon = True
        self._selector.register(control, selectors.EVENT_READ, self._on_command)

    def run(self) -> None:
        """Serve until the daemon has exited and the last connection is closed."""
        sweep_s = time.monotonic() + _SWEEP_S
        registered = self._selector.get_map()
        while self._has_daemon or any(port.is_busy() for port in self._ports.values()):
            for key, events in self._selector.select(_SWEEP_S):
                # An earlier event of this round may have closed the socket.
                if registered.get(key.fd) is key:
                    serve: Callable[[int], None] = key.data
                    serve(events)
            if time.monotonic() > sweep_s:
                sweep_s = time.monotonic() + _SWEEP_S
                for port in self._ports.values():
                    port.sweep()

    def _on_command(self, _: int) -> None:
        try:
            message, descriptors, _flags, _from = socket.recv_fds(self._control, MESSAGE_BYTES, 1)
        except ConnectionError:
            message, descriptors = b"", []
        if not message:
            self._on_daemon_exit()
            return
        command, key, *rest = message.decode().split()
        if command == "lead":
            self._add_port(key, socket.socket(fileno=descriptors[0]), *rest)
        elif key in self._ports:
            self._ports.pop(key).close()
        with contextlib.suppress(OSError):
            self._control.send(DONE)

    def _add_port(
        self, key: str, listener: socket.socket, protocol: str, address: str, port: str
    ) -> None:
        listener.settimeout(0)
        kind = StreamPort if protocol == "tcp" else DatagramPort
        self._ports[key] = kind(self._selector, self._budget, listener, (address, int(port)))

    def _on_daemon_exit(self) -> None:
        for port in self._ports.values():
            port.close_listener()
        self._selector.unregister(self._control)
        # The daemon may wait for this: its ports are free from here on.
        self._control.close()
        self._has_daemon = False
        # A reader of the daemon's output must not wait for the last connection to end.
        devnull = os.open(os.devnull, os.O_RDWR)
        for number in range(3):
            os.dup2(devnull, number)


def main(arguments: list[str]) -> None:
    """Run the process, with the highest descriptor limit and as the user nobody."""
    fd_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (fd_limit, fd_limit))
    worker = UserlandProxy(socket.socket(fileno=int(arguments[0])), fd_limit)
    with contextlib.suppress(OSError):
        os.setgroups([])
        os.setgid(_NOBODY)
        os.setuid(_NOBODY)
    worker.run()
