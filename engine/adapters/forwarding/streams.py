"""Forward the TCP connections of one published port to the container.

The proxy has no per-connection buffer. It reads with MSG_PEEK and consumes only the bytes that the
other socket has accepted. A slow reader therefore applies backpressure to the sender, at no cost in
memory.
"""

from __future__ import annotations

import contextlib
import socket
import struct
import time
from functools import partial
from selectors import EVENT_READ, EVENT_WRITE

TYPE_CHECKING = False  # avoids importing `typing`, which is slow to import
if TYPE_CHECKING:
    from selectors import BaseSelector

    from engine.adapters.forwarding.fd_budget import FdBudget

MAX_CONNECTIONS = 4096
_FDS_PER_CONNECTION = 2
_ACCEPT_BATCH = 64
_BUFFER = memoryview(bytearray(128 << 10))
_LINGER_RESET = struct.pack("ii", 1, 0)
_ACCEPT_RETRY_S = 0.01
# Keep-alive: idle seconds before the first probe, seconds between probes, number of probes.
_SOCKET_OPTIONS = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 60),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 15),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 5),
    (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
)
# Retransmits of a lost SYN to the container, about seven seconds in total.
_SYN_RETRIES = 2


class StreamPort:
    """A listening socket, and the connections accepted from it."""

    def __init__(
        self,
        selector: BaseSelector,
        budget: FdBudget,
        listener: socket.socket,
        target: tuple[str, int],
    ) -> None:
        self.selector = selector
        self._budget = budget
        self.connections: set[ProxiedConnection] = set()
        self._listener: socket.socket | None = listener
        self._target = target
        selector.register(listener, EVENT_READ, self._accept)

    def is_busy(self) -> bool:
        """Return whether connections are open."""
        return bool(self.connections)

    def sweep(self) -> None:
        """Do nothing: TCP keep-alive detects dead peers."""

    def close_listener(self) -> None:
        """Stop accepting connections."""
        if self._listener is not None:
            self.selector.unregister(self._listener)
            self._listener.close()
            self._listener = None

    def close(self) -> None:
        """Stop accepting connections, and reset the open connections."""
        self.close_listener()
        for connection in list(self.connections):
            connection.reset()

    def _accept(self, _: int) -> None:
        assert self._listener is not None
        for _ in range(_ACCEPT_BATCH):
            try:
                client = self._listener.accept()[0]
            except BlockingIOError:
                return
            except ConnectionError:
                continue
            except OSError:
                # Out of descriptors or memory. The listener stays readable, so avoid a busy loop.
                time.sleep(_ACCEPT_RETRY_S)
                return
            if len(self.connections) >= MAX_CONNECTIONS or not self._budget.acquire(
                _FDS_PER_CONNECTION
            ):
                _close_with_reset(client)
                continue
            try:
                self.connections.add(ProxiedConnection(self, client, self._target))
            except OSError:
                self._budget.release(_FDS_PER_CONNECTION)
                _close_with_reset(client)

    def remove_connection(self, connection: ProxiedConnection) -> None:
        """Remove a closing connection."""
        self.connections.discard(connection)
        self._budget.release(_FDS_PER_CONNECTION)


class ProxiedConnection:
    """A pair of TCP connections: from the client (end 0), and to the container (end 1)."""

    def __init__(self, port: StreamPort, client: socket.socket, target: tuple[str, int]) -> None:
        family = socket.AF_INET6 if ":" in target[0] else socket.AF_INET
        server = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self._port = port
        self._ends = client, server
        # For each end: whether its data waits for the other end to become writable, and whether it
        # has reached EOF.
        self._is_blocked = [False, False]
        self._is_eof = [False, False]
        try:
            client.settimeout(0)
            for option in _SOCKET_OPTIONS:
                client.setsockopt(*option)
                server.setsockopt(*option)
            server.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, _SYN_RETRIES)
            with contextlib.suppress(BlockingIOError):
                server.connect(target)
            port.selector.register(server, EVENT_WRITE, self._on_connected)
        except OSError:
            server.close()
            raise

    def reset(self) -> None:
        """Reset both connections."""
        self._unregister()
        for sock in self._ends:
            _close_with_reset(sock)

    def _on_connected(self, _: int) -> None:
        self._port.selector.unregister(self._ends[1])
        if self._ends[1].getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self.reset()
        else:
            self._update_events()

    def _on_ready(self, end: int, events: int) -> None:
        try:
            if events & EVENT_READ and not self._is_eof[end]:
                self._forward(end)
            if events & EVENT_WRITE and self._is_blocked[1 - end]:
                self._forward(1 - end)
        except OSError:
            self.reset()
            return
        if all(self._is_eof):
            self._unregister()
            for sock in self._ends:
                sock.close()
        else:
            self._update_events()

    def _forward(self, end: int) -> None:
        """Forward as much data from one end as the opposite end accepts. Errors: OSError."""
        source, sink = self._ends[end], self._ends[1 - end]
        self._is_blocked[end] = False
        try:
            count = source.recv_into(_BUFFER, 0, socket.MSG_PEEK)
        except BlockingIOError:
            return
        if not count:
            self._is_eof[end] = True
            sink.shutdown(socket.SHUT_WR)
            return
        try:
            sent = sink.send(_BUFFER[:count])
        except BlockingIOError:
            sent = 0
        self._is_blocked[end] = sent < count
        if sent and source.recv_into(_BUFFER, sent, socket.MSG_TRUNC) != sent:
            raise OSError("the kernel's buffer has lost data")

    def _update_events(self) -> None:
        """Update the selector events of both sockets to match the connection's state."""
        selector = self._port.selector
        registered = selector.get_map()
        for end, sock in enumerate(self._ends):
            may_read = not self._is_eof[end] and not self._is_blocked[end]
            events = EVENT_READ * may_read | EVENT_WRITE * self._is_blocked[1 - end]
            if sock not in registered:
                if events:
                    selector.register(sock, events, partial(self._on_ready, end))
            elif not events:
                selector.unregister(sock)
            elif selector.get_key(sock).events != events:
                selector.modify(sock, events, partial(self._on_ready, end))

    def _unregister(self) -> None:
        self._port.remove_connection(self)
        registered = self._port.selector.get_map()
        for sock in self._ends:
            if sock in registered:
                self._port.selector.unregister(sock)


def _close_with_reset(connection: socket.socket) -> None:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_RESET)
    connection.close()
