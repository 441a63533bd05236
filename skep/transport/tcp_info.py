"""The kernel's view of a TCP connection, from `struct tcp_info` of <linux/tcp.h>."""

from __future__ import annotations

import fcntl
import socket
import struct
import termios
from typing import Final, NamedTuple

# state, retransmits, probes, last_data_recv, last_ack_recv
_TCP_INFO: Final = struct.Struct("=BxBB48xII")
_ROUND_TRIP_US: Final = struct.Struct("=68xI")
# unacked, rtt, rttvar, bytes_acked, notsent_bytes, min_rtt
_SENDER_INFO: Final = struct.Struct("=24xI40xII44xQ16xII")
_ESTABLISHED: Final = 1


class SenderInfo(NamedTuple):
    """The sending side of a connection.

    has_backlog:  unsent data is held up by the network, not by a peer that has stopped reading.
    """

    round_trip_s: float
    delivered_bytes: int
    has_backlog: bool


def read_sender_info(tcp_socket: socket.socket) -> SenderInfo:
    """Return the kernel's TCP statistics, which are unaffected by process load on either end."""
    info = tcp_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _SENDER_INFO.size)
    in_flight, mean_us, deviation_us, delivered_bytes, unsent_bytes, min_us = _SENDER_INFO.unpack(
        info.ljust(_SENDER_INFO.size, b"\0")
    )
    # Combine both RTT estimates: the mean stays high long after one late packet, and the minimum
    # takes minutes to reflect a change.
    round_trip_us = max(mean_us - deviation_us, min(min_us, mean_us))
    return SenderInfo(round_trip_us / 1e6, delivered_bytes, in_flight > 0 and unsent_bytes > 0)


def is_established(tcp_socket: socket.socket) -> bool:
    """Return whether the peer has neither closed nor reset the connection."""
    state, *_ = _read_tcp_info(tcp_socket)
    return state == _ESTABLISHED


def is_host_silent(tcp_socket: socket.socket, duration_s: float) -> bool:
    """Return whether the peer's kernel has failed to acknowledge packets for this long."""
    _, retransmits, unanswered_probes, *ages_ms = _read_tcp_info(tcp_socket)
    return (retransmits > 0 or unanswered_probes > 1) and min(ages_ms) >= duration_s * 1000


def measure_silence_s(tcp_socket: socket.socket) -> float:
    """Return the time since data or an ACK was last received from the peer."""
    *_, last_data_ms, last_ack_ms = _read_tcp_info(tcp_socket)
    return min(last_data_ms, last_ack_ms) / 1000


def measure_round_trip_s(tcp_socket: socket.socket) -> float:
    """Return the smoothed round-trip time, which includes queuing delay."""
    info = tcp_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _ROUND_TRIP_US.size)
    round_trip_us: int = _ROUND_TRIP_US.unpack(info)[0]
    return round_trip_us / 1_000_000


def has_unread_input(tcp_socket: socket.socket) -> bool:
    """Return whether the kernel holds data that this process has not read."""
    return any(fcntl.ioctl(tcp_socket, termios.FIONREAD, bytes(4)))


def measure_input_wait_s(tcp_socket: socket.socket) -> float:
    """Return how long the last input has waited to be read, even before `accept`; 0 if none."""
    *_, last_data_ms, _ = _read_tcp_info(tcp_socket)
    return last_data_ms / 1000 if has_unread_input(tcp_socket) else 0.0


def _read_tcp_info(tcp_socket: socket.socket) -> tuple[int, ...]:
    info = tcp_socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    return _TCP_INFO.unpack(info)
