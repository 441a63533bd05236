"""List and abort the TCP connections of a network namespace, as `ss` does.

These functions are blocking, and leave the calling thread in the namespace. A connection's
"handle" is the sock_diag request payload that identifies its socket.
Source:  linux/inet_diag.h, linux/tcp.h.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Collection, Iterable
from contextlib import closing
from pathlib import Path
from typing import Final

from engine.gateway.core.haproxy.dead_peers import TcpConnection
from engine.networks.adapters.netlink_attributes import parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkMessage, NetlinkSocket
from engine.networks.adapters.netns import enter_network

_NETLINK_SOCK_DIAG: Final = 4
_SOCK_DIAG_BY_FAMILY, _SOCK_DESTROY = 20, 21
_REQUEST_WITH_ACK: Final = 0x5
_INET_DIAG_INFO: Final = 2
_ESTABLISHED: Final = 1 << 1
_LISTENING: Final = 1 << 10
_REQUEST: Final = struct.Struct("=BBBxI48s")  # family, protocol, extensions, states, socket id
_RESPONSE: Final = struct.Struct("=3xB48s20x")  # unanswered retransmissions or probes, socket id
_SOCKET_ID: Final = struct.Struct("!HH16x16s12x")  # local port, remote port, remote address
# Retransmits, probes; ms since the last data sent, data received and ACK received; RTT in µs.
_TCP_INFO: Final = struct.Struct("=2xBB40xI4xII8xI")


def list_unanswered_connections(namespace: Path) -> dict[bytes, TcpConnection]:
    """Return connections with unacknowledged retransmits or probes, by handle. Errors: OSError."""
    return _list_sockets(namespace, _ESTABLISHED, only_unanswered=True)


def _list_sockets(
    namespace: Path, states: int, *, only_unanswered: bool = False
) -> dict[bytes, TcpConnection]:
    enter_network(namespace)
    connections = {}
    with closing(NetlinkSocket(_NETLINK_SOCK_DIAG)) as netlink:
        for family in (socket.AF_INET, socket.AF_INET6):
            for response in netlink.dump(_SOCK_DIAG_BY_FAMILY, _pack_request(family, b"", states)):
                unanswered, socket_id = _RESPONSE.unpack_from(response)
                if unanswered or not only_unanswered:
                    info = dict(parse_attributes(response[_RESPONSE.size :]))[_INET_DIAG_INFO]
                    handle = _pack_request(family, socket_id)
                    connections[handle] = _parse_connection(family, socket_id, info)
    return connections


def abort_connections(namespace: Path, handles: Iterable[bytes]) -> None:
    """Abort the given connections, ignoring any that are already closed. Errors: OSError."""
    enter_network(namespace)
    with closing(NetlinkSocket(_NETLINK_SOCK_DIAG)) as netlink:
        for handle in handles:
            message = NetlinkMessage(_SOCK_DESTROY, _REQUEST_WITH_ACK, handle)
            netlink.send(message, ignore={errno.ENOENT, errno.ESTALE})


def abort_connections_to(namespace: Path, addresses: Collection[str]) -> None:
    """Abort the connections that were opened to these addresses. Errors: OSError."""
    # A task can also be a client. Such a connection has the local port of a listener.
    listening = {tcp.local_port for tcp in _list_sockets(namespace, _LISTENING).values()}
    handles = [
        handle
        for handle, tcp in _list_sockets(namespace, _ESTABLISHED).items()
        if tcp.address in addresses and tcp.local_port not in listening
    ]
    abort_connections(namespace, handles)


def _pack_request(family: int, socket_id: bytes, states: int = _ESTABLISHED) -> bytes:
    extensions = 1 << (_INET_DIAG_INFO - 1)
    return _REQUEST.pack(family, socket.IPPROTO_TCP, extensions, states, socket_id)


def _parse_connection(family: int, socket_id: bytes, info: bytes) -> TcpConnection:
    local_port, port, address = _SOCKET_ID.unpack(socket_id)
    retransmits, probes, sent_ms, received_ms, acked_ms, round_trip_us = _TCP_INFO.unpack_from(info)
    return TcpConnection(
        local_port=local_port,
        address=socket.inet_ntop(family, address[:4] if family == socket.AF_INET else address),
        port=port,
        retransmits=retransmits,
        probes=probes,
        since_ack_s=acked_ms / 1e3,
        round_trip_s=round_trip_us / 1e6,
        awaits_response=sent_ms <= received_ms,
    )
