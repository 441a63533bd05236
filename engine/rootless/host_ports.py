"""Publish ports on the host, outside the daemon's network namespace.

The userland proxy listens on host sockets and forwards connections into the namespace. The sockets
come from the supervisor, the process that runs on the host; see `host_sockets.py`.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable
from contextlib import suppress

from engine.networks.adapters.host_ports import BoundPorts, bind_socket
from engine.networks.core.bindings import HostAddressUnavailable
from engine.networks.core.firewall import WILDCARDS
from engine.networks.ports.network import PortReservations
from engine.rootless.host_sockets import HostSockets
from skep.api.errors import Forbidden, Internal, InvalidArgument
from skep.api.types.cluster_networks import PortConfig, PublishMode

_SOCKET_TYPES = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}


class PrivilegedPort(Forbidden):
    """Only root may bind this port on the host."""

    def __init__(self, port: int) -> None:
        super().__init__(
            f"a rootless daemon may not publish the privileged port {port}: choose a port of 1024 "
            f"or higher, or have root run `sysctl net.ipv4.ip_unprivileged_port_start={port}`"
        )


class RootlessPorts(BoundPorts):
    """Implements `PortReservations` with sockets from the supervisor."""

    def __init__(self, channel_fd: int) -> None:
        super().__init__()
        self._host_sockets = HostSockets(socket.socket(fileno=channel_fd))

    def _open_socket(
        self, protocol: str, host_ip: str, port: int, *, may_reuse_address: bool
    ) -> socket.socket:
        if protocol not in _SOCKET_TYPES:
            raise InvalidArgument(f"a rootless daemon publishes only tcp and udp, not {protocol}")
        family = socket.AF_INET6 if ":" in host_ip else socket.AF_INET
        try:
            sock = self._host_sockets.create(family, _SOCKET_TYPES[protocol])
        except OSError as error:
            if error.errno == errno.EAFNOSUPPORT:
                raise HostAddressUnavailable(protocol, host_ip, port) from error
            raise Internal(f"cannot open host port {port}: {error.strerror}") from error
        try:
            return bind_socket(sock, protocol, host_ip, port, may_reuse_address=may_reuse_address)
        except HostAddressUnavailable as error:
            if isinstance(error.__cause__, PermissionError):
                raise PrivilegedPort(port) from error
            raise


def check_ingress_ports(
    ports: Iterable[PortConfig],
    reservations: PortReservations,
    published: Collection[tuple[str, int]],
) -> None:
    """Check that each new ingress port can be bound. Errors: PortInUse, PrivilegedPort.

    A rootful daemon can use NAT rules to serve a port that is already in use. A rootless daemon
    cannot, so the service would be unreachable.
    """
    for port in ports:
        protocol, number = port.Protocol or "tcp", port.PublishedPort
        if port.PublishMode == PublishMode.HOST or not number or (protocol, number) in published:
            continue
        for address in WILDCARDS:
            with suppress(HostAddressUnavailable):
                reservations.reserve(protocol, address, number)
                reservations.release(protocol, address, number)
