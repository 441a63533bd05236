"""List the listening TCP sockets of a network namespace, without connecting to them.

Source:  sock_diag(7); linux/inet_diag.h.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator
from contextlib import closing, suppress
from ipaddress import ip_address
from pathlib import Path

from engine.networks.adapters.netlink_attributes import parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.networks.adapters.netns import enter_network
from skep.api.types.deploys.readiness import TcpListener
from skep.process.tcp_table import LISTEN, parse_tcp_table

_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _INET_DIAG_SKV6ONLY = 4, 20, 11
_REQUEST = struct.Struct("=BBxxI48x")
_REPLY = struct.Struct("!4xH2x16s48x")


def read_listeners(namespace_path: str) -> list[TcpListener]:
    """Move the calling thread into a namespace, and return its listeners. Errors: OSError."""
    if namespace_path:
        enter_network(Path(namespace_path))
    with suppress(OSError):
        if listeners := [*iter_from_netlink()]:
            return listeners
    return [*iter_from_procfs()]  # the kernel may lack the module tcp_diag


def iter_from_netlink() -> Iterator[TcpListener]:
    """Yield the listeners of the thread's namespace. Errors: OSError."""
    with closing(NetlinkSocket(_NETLINK_SOCK_DIAG)) as netlink:
        for family, address_bytes in ((socket.AF_INET, 4), (socket.AF_INET6, 16)):
            request = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << LISTEN)
            for reply in netlink.dump(_SOCK_DIAG_BY_FAMILY, request):
                port, address = _REPLY.unpack_from(reply)
                attributes = dict(parse_attributes(reply[_REPLY.size :]))
                is_ipv6_only = attributes.get(_INET_DIAG_SKV6ONLY) == b"\1"
                yield TcpListener(_format_address(address[:address_bytes]), port, is_ipv6_only)


def iter_from_procfs() -> Iterator[TcpListener]:
    """Yield the same listeners more slowly, and without `is_ipv6_only`. Errors: OSError."""
    for path in Path("/proc/thread-self/net").glob("tcp*"):
        for row in parse_tcp_table(path.read_text()):
            if row.state == LISTEN:
                yield TcpListener(_format_address(row.packed_address), row.port)


def _format_address(packed: bytes) -> str:
    address = ip_address(packed)
    return str((address.version == 6 and address.ipv4_mapped) or address)
