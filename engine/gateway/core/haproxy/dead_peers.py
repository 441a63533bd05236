"""Decide when to abort a connection to a task whose node no longer responds.

TCP state distinguishes a slow task from an unreachable one: however slow a task is, its node's
kernel still acknowledges data and keep-alive probes.
"""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from engine.gateway.core.haproxy.backends import is_retryable_backend, parse_server_address

SHOW_FD: Final = "show fd"
# Connections that carry retryable requests send a TCP keep-alive probe after one idle second.
_ACK_TIMEOUT_S: Final = 1.1
# With Linux's back-off, the seventh retransmission comes after 25 s or more.
_MAX_RETRANSMITS: Final = 7
_MAX_PROBES: Final = 3
_SERVER_CONNECTION: Final = re.compile(r" lport=(\d+) .*?\bsv=([^/ ]+)/(\S+)")


class TcpConnection(Struct, frozen=True, kw_only=True):
    """The kernel's TCP state for a connection to a task.

    retransmits, probes:  the number of consecutive unanswered retransmissions and probes.
    since_ack_s:          the time since the last acknowledgement.
    awaits_response:      no data has arrived since data was last sent.
    """

    local_port: int
    address: str
    port: int
    retransmits: int = 0
    probes: int = 0
    since_ack_s: float = 0.0
    round_trip_s: float = 0.0
    awaits_response: bool = True


def should_abort(connection: TcpConnection, *, is_retryable: bool, is_removed: bool) -> bool:
    """Return whether to abort a connection.

    is_retryable:  the connection carries retryable requests.
    is_removed:    the task was removed from its route, so one unanswered packet is enough.
    """
    if connection.retransmits >= _MAX_RETRANSMITS or connection.probes >= _MAX_PROBES:
        return is_removed or is_retryable
    is_unanswered = (
        connection.retransmits + connection.probes > 0 if is_removed else connection.retransmits > 1
    )
    return (
        is_retryable
        and is_unanswered
        and connection.awaits_response
        and connection.since_ack_s >= _ACK_TIMEOUT_S + 2 * connection.round_trip_s
    )


def parse_retryable_connections(response: str) -> set[tuple[int, str, int]]:
    """Return (local port, remote address, remote port) of connections for retryable requests."""
    return {
        (int(port), *parse_server_address(server))
        for port, backend, server in _SERVER_CONNECTION.findall(response)
        if is_retryable_backend(backend)
    }
