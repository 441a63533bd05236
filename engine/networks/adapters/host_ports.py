"""Reserve published ports by binding sockets, so that conflicts are detected immediately."""

from __future__ import annotations

import errno
import resource
import socket
from contextlib import suppress

from engine.networks.adapters.port_forwarder import PortForwarder
from engine.networks.adapters.sysctl import read_sysctl
from engine.networks.core.bindings import HostAddressUnavailable, PortInUse
from engine.networks.core.firewall import PortMapping
from skep.api.errors import Internal

_Key = tuple[str, str, int]  # protocol, host IP, host port

_SOCKET_TYPES = {
    "tcp": (socket.SOCK_STREAM, socket.IPPROTO_TCP),
    "udp": (socket.SOCK_DGRAM, socket.IPPROTO_UDP),
    "sctp": (socket.SOCK_STREAM, socket.IPPROTO_SCTP),
}
_DEFAULT_EPHEMERAL_RANGE = 32768, 60999
_MAX_FD_FRACTION = 0.9


class TooManyPorts(Internal):
    """More sockets would leave the daemon too few file descriptors for its other work."""

    def __init__(self) -> None:
        super().__init__(
            f"too many published ports for the daemon's limit of {_get_file_limit()} open files: "
            "each needs one for IPv4 and one for IPv6. Raise the limit (LimitNOFILE), publish on "
            "one address (-p 0.0.0.0:PORTS:PORTS), or use --network host"
        )


class BoundPorts:
    """Implements `PortReservations`. A socket listens only if the userland proxy needs it."""

    def __init__(self) -> None:
        self._sockets: dict[_Key, socket.socket | None] = {}
        self._forwarder = PortForwarder()
        # Maps each proxied port to its target (address, port) and its key in the `PortForwarder`.
        self._proxied: dict[_Key, tuple[tuple[str, int], int]] = {}
        # Released ports whose socket the userland proxy has not closed yet, by forwarder key.
        self._closing: dict[int, tuple[str, int]] = {}

    def reserve(self, protocol: str, host_ip: str, port: int) -> None:
        """Reserve a port. Errors: PortInUse, HostAddressUnavailable, TooManyPorts."""
        key = protocol, host_ip, port
        if key in self._sockets:
            raise PortInUse(protocol, host_ip, port)
        may_reuse_address = protocol != "udp" or (protocol, port) in self._closing.values()
        self._sockets[key] = self._open_socket(
            protocol, host_ip, port, may_reuse_address=may_reuse_address
        )

    def forward(self, mapping: PortMapping, *, link: str = "") -> None:
        """Forward a reserved port to a container through the userland proxy.

        If `link` is given, only traffic that arrives on that interface is forwarded.

        Errors:  PortInUse.
        """
        key = mapping.protocol, mapping.host_ip, mapping.host_port
        target = mapping.container_ip, mapping.container_port
        sock = self._sockets.get(key)
        if sock is None or self._proxied.get(key, (None,))[0] == target:
            return
        if key in self._proxied:
            self._forwarder.remove(self._proxied.pop(key)[1])
        try:
            if link:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, link.encode())
            self._proxied[key] = target, self._forwarder.add(sock, mapping.protocol, target)
        except OSError as error:
            raise PortInUse(*key) from error

    def release(self, protocol: str, host_ip: str, port: int) -> None:
        """Release the port, if it is reserved."""
        key = protocol, host_ip, port
        sock = self._sockets.pop(key, None)
        if sock is None:
            return
        if key in self._proxied:
            proxy_key = self._proxied.pop(key)[1]
            self._closing[proxy_key] = protocol, port
            # The userland proxy closes its copy asynchronously; allow the port to be rebound now.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            self._forwarder.remove(proxy_key, lambda: self._closing.pop(proxy_key))
        sock.close()

    def ephemeral_range(self) -> tuple[int, int]:
        """Return the first and the last port of the kernel's ephemeral range."""
        fields = read_sysctl("net/ipv4/ip_local_port_range").split()
        return (int(fields[0]), int(fields[1])) if len(fields) == 2 else _DEFAULT_EPHEMERAL_RANGE

    def close(self) -> None:
        """Release all ports; forwarded connections continue."""
        self._forwarder.close()
        self._proxied.clear()
        for key in list(self._sockets):
            self.release(*key)

    def _open_socket(
        self, protocol: str, host_ip: str, port: int, *, may_reuse_address: bool
    ) -> socket.socket | None:
        """Return a bound socket; None if the kernel does not support the protocol, e.g. SCTP."""
        family = socket.AF_INET6 if ":" in host_ip else socket.AF_INET
        try:
            sock = socket.socket(family, *_SOCKET_TYPES[protocol])
        except OSError as error:
            if error.errno == errno.EAFNOSUPPORT and family == socket.AF_INET6:
                raise HostAddressUnavailable(protocol, host_ip, port) from error
            if error.errno in {errno.EMFILE, errno.ENFILE}:
                raise TooManyPorts from error
            return None
        # The kernel assigns the lowest free descriptor, so all lower numbers are in use.
        if sock.fileno() > _get_file_limit() * _MAX_FD_FRACTION:
            sock.close()
            raise TooManyPorts
        return bind_socket(sock, protocol, host_ip, port, may_reuse_address=may_reuse_address)


def _get_file_limit() -> int:
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def bind_socket(
    sock: socket.socket, protocol: str, host_ip: str, port: int, *, may_reuse_address: bool
) -> socket.socket:
    """Bind a socket and return it; close it on failure. Errors: PortInUse, HostAddressUnavailable.

    With `may_reuse_address`, a failed bind is retried with SO_REUSEADDR.
    """
    try:
        if sock.family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        _bind(sock, host_ip, port, may_reuse_address=may_reuse_address)
    except OSError as error:
        sock.close()
        if error.errno == errno.EADDRINUSE:
            raise PortInUse(protocol, host_ip, port) from error
        raise HostAddressUnavailable(protocol, host_ip, port) from error
    return sock


def _bind(sock: socket.socket, host_ip: str, port: int, *, may_reuse_address: bool) -> None:
    try:
        sock.bind((host_ip, port))
    except OSError as error:
        if error.errno != errno.EADDRINUSE or not may_reuse_address:
            raise
        # The port may be held only by old connections that are in TIME_WAIT or still being proxied.
        # SO_REUSEADDR is cleared afterwards, so that no other program can bind the port with it.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        sock.bind((host_ip, port))
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)
