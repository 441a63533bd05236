"""The kernel's view of a TCP connection, from `struct tcp_info` of <linux/tcp.h>."""

from __future__ import annotations

import socket
import struct
from typing import Final

_TCP_INFO: Final = struct.Struct("=BxBB52xI")  # state, retransmits, probes, last_ack_recv
_ESTABLISHED: Final = 1


def is_established(tcp_socket: socket.socket) -> bool:
    """Return whether the peer has neither closed nor reset the connection."""
    state, *_ = _read_tcp_info(tcp_socket)
    return state == _ESTABLISHED


def is_host_silent(tcp_socket: socket.socket, duration_s: float) -> bool:
    """Return whether the peer's kernel has failed to acknowledge packets for this long."""
    _, retransmits, unanswered_probes, last_ack_ms = _read_tcp_info(tcp_socket)
    return (retransmits > 0 or unanswered_probes > 1) and last_ack_ms >= duration_s * 1000


def _read_tcp_info(tcp_socket: socket.socket) -> tuple[int, ...]:
    info = tcp_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    return _TCP_INFO.unpack(info)
