"""The interface of all transports, and the transport for unix and TCP sockets."""

from __future__ import annotations

import select
import socket
import sys
from contextlib import suppress
from typing import Protocol

from skep.api.errors import Unauthenticated, Unsupported
from skep.client.core.endpoint import Endpoint
from skep.client.interrupts import split_timeout


class RelayNotFound(Unsupported):
    """The node lacks the program that relays an ssh connection. Nothing reached the daemon."""


class UnverifiedServer(Unauthenticated):
    """The daemon's certificate has a hostname mismatch or an unknown issuer, or has expired."""


class Transport(Protocol):
    """A stream of bytes to a daemon. One thread may read while another writes.

    Errors:  OSError; a SkepError if another attempt would fail too.
    """

    def set_timeout(self, timeout_s: float | None) -> None:
        """Limit the time that each later call may block."""

    def recv(self, max_bytes: int) -> bytes:
        """Return the next bytes, or b"" once the daemon has closed its side."""

    def sendall(self, data: bytes) -> None:
        """Send all the data."""

    def close_write(self) -> None:
        """Signal the end of the input to the daemon, which can still respond."""

    def close(self) -> None:
        """Close both directions, and wake any thread that is blocked on them."""


class SocketTransport:
    """A unix or TCP socket."""

    def __init__(self, endpoint: Endpoint, timeout_s: float) -> None:
        connect = _connect_unix if endpoint.scheme == "unix" else _connect_tcp
        self._socket = connect(endpoint, timeout_s)

    def set_timeout(self, timeout_s: float | None) -> None:
        """See Transport."""
        self._socket.settimeout(timeout_s)

    def recv(self, max_bytes: int) -> bytes:
        """See Transport."""
        if sys.platform == "win32":
            _wait_until_readable(self._socket)
        return self._socket.recv(max_bytes)

    def sendall(self, data: bytes) -> None:
        """See Transport."""
        self._socket.sendall(data)

    def close_write(self) -> None:
        """See Transport."""
        self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        """See Transport."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


def _wait_until_readable(sock: socket.socket) -> None:
    """Wait for data, so that Ctrl-C works. A short time-out would also limit a writing thread."""
    for timeout_s in split_timeout(sock.gettimeout()):
        try:
            if select.select([sock], [], [], timeout_s)[0]:
                return
        except ValueError:
            raise ConnectionError("the connection is closed") from None
    raise TimeoutError("timed out")


def _connect_unix(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    if not hasattr(socket, "AF_UNIX"):
        raise Unsupported(
            "this system has no unix sockets: name a node with -H ssh://USER@HOST, or a context"
        )
    sock = socket.socket(socket.AF_UNIX)
    try:
        sock.settimeout(timeout_s)
        sock.connect(endpoint.path)
    except OSError:
        sock.close()
        raise
    return sock


def _connect_tcp(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    try:
        sock = socket.create_connection((endpoint.host, endpoint.port), timeout_s)
    except UnicodeError as error:
        raise OSError("invalid host name") from error
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    # Streams have no timeout, so enable TCP keepalive to detect a dead peer.
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (("KEEPIDLE", 15), ("KEEPALIVE", 15), ("KEEPINTVL", 5), ("KEEPCNT", 6)):
        if option := getattr(socket, f"TCP_{name}", None):  # availability varies by platform
            with suppress(OSError):  # Python may know an option that the system lacks
                sock.setsockopt(socket.IPPROTO_TCP, option, value)
    return sock
