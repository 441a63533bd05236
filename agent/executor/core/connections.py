"""Count a container's inbound TCP connections from the kernel's tables."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct

from skep.process.tcp_table import (
    CLOSE_WAIT,
    ESTABLISHED,
    FIN_WAIT1,
    LISTEN,
    SYN_RECV,
    parse_tcp_table,
)


class InboundConnections(Struct, frozen=True):
    """Counts of TCP connections: `waiting` in the accept queue, and `accepted` and still open."""

    waiting: int = 0
    accepted: int = 0


def count_inbound(*tables: str) -> InboundConnections:
    """Return the counts from the contents of /proc/PID/net/tcp and tcp6.

    Pass both tables in one call, because an IPv6 listener also accepts IPv4 connections.
    """
    rows = [row for table in tables for row in parse_tcp_table(table)]
    listening_ports = {row.port for row in rows if row.state == LISTEN}
    inbound = [(row.state, row.inode) for row in rows if row.port in listening_ports]
    waiting = sum(
        state == SYN_RECV or (state in {ESTABLISHED, CLOSE_WAIT} and inode == 0)
        for state, inode in inbound
    )
    accepted = sum(
        state == FIN_WAIT1 or (state == ESTABLISHED and inode != 0) for state, inode in inbound
    )
    return InboundConnections(waiting, accepted)


def parse_exposed_tcp_ports(exposed: Iterable[str]) -> set[int]:
    """Return the TCP port numbers from exposed ports such as `80/tcp`."""
    numbers = (port.removesuffix("/tcp") for port in exposed)
    return {int(number) for number in numbers if number.isdecimal()}
