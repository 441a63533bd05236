"""Send and receive the pings inside WireGuard, and ask the kernel about the outer network."""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

from engine.networks.adapters.netlink import get_family
from engine.networks.adapters.socket_options import attach_filter, set_buffer_size
from engine.wireguard.core.addresses import get_endpoint_host
from engine.wireguard.core.mtu import compute_link_mtu
from engine.wireguard.core.probes import (
    ECHO_REPLY,
    MIN_PROBE_BYTES,
    Probe,
    ProbeKind,
    pack_probe,
    parse_probe,
)
from skep.api.errors import Conflict
from skep.api.types.networking.wireguard import DEFAULT_WIREGUARD_PORT

_IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE, _IP_MTU, _IPV6_MTU = 10, 3, 14, 24
_BUFFER_BYTES: Final = 1 << 20
_MAX_READS: Final = 512
# Passes the replies, and the requests that carry news. The offsets assume no IP options.
_LOAD_BYTE, _LOAD_HALF, _JUMP_IF_EQUAL, _RETURN = 0x30, 0x28, 0x15, 0x06
_FILTER: Final = (
    (_LOAD_BYTE, 0, 0, 20),
    (_JUMP_IF_EQUAL, 4, 0, ECHO_REPLY),
    (_LOAD_HALF, 0, 0, 24),
    (_JUMP_IF_EQUAL, 2, 0, ProbeKind.NEW_PATH),
    (_JUMP_IF_EQUAL, 1, 0, ProbeKind.NEXT_KEY),
    (_RETURN, 0, 0, 0),
    (_RETURN, 0, 0, MIN_PROBE_BYTES),
)


class ProbeSocket:
    """A raw ICMP socket on the node's WireGuard address. It survives the loss of the interface."""

    def __init__(self, address: str, on_probe: Callable[[Probe], None]) -> None:
        """Open the socket; the address must exist. Errors: OSError."""
        self.address = address
        self._on_probe = on_probe
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = socket.socket(socket.AF_INET, kind, socket.IPPROTO_ICMP)
        try:
            attach_filter(self._socket, _FILTER)
            # Probes are never fragmented, and may be larger than the route's MTU.
            self._socket.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_PROBE)
            self._socket.bind((address, 0))
        except OSError:
            self._socket.close()
            raise
        for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
            set_buffer_size(self._socket, option, _BUFFER_BYTES)
        asyncio.get_running_loop().add_reader(self._socket.fileno(), self.read)

    def send(self, probes: Iterable[Probe]) -> None:
        """Send pings. One that cannot be sent counts as lost."""
        for probe in probes:
            with suppress(OSError):
                self._socket.sendto(pack_probe(probe), (probe.address, 0))

    def read(self) -> None:
        """Deliver the packets that have arrived."""
        for _ in range(_MAX_READS):
            try:
                packet, (address, _) = self._socket.recvfrom(MIN_PROBE_BYTES)
            except OSError:
                return
            if (probe := parse_probe(address, packet)) is not None:
                self._on_probe(probe)

    def close(self) -> None:
        """Close the socket."""
        asyncio.get_running_loop().remove_reader(self._socket.fileno())
        self._socket.close()


def read_link_mtu(endpoints: Iterable[str]) -> int | None:
    """Return the interface's MTU that the routes to the endpoints allow; None without a route."""
    mtus = []
    for host in set(map(get_endpoint_host, endpoints)):
        family = get_family(host)
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as sock:
            sock.connect((host, DEFAULT_WIREGUARD_PORT))  # looks up the route, and sends nothing
            if family == socket.AF_INET:
                mtus.append(compute_link_mtu(sock.getsockopt(socket.IPPROTO_IP, _IP_MTU), 4))
            else:
                mtus.append(compute_link_mtu(sock.getsockopt(socket.IPPROTO_IPV6, _IPV6_MTU), 6))
    return min(mtus, default=None)


def check_port_is_free(port: int) -> None:
    """Raise Conflict if a program has the UDP port. wireguard-go does not always report that."""
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as sock:
                sock.bind(("", port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:
                raise Conflict(
                    f"another program or a published port uses UDP port {port}: free it, "
                    "or choose another port for WireGuard"
                ) from error
