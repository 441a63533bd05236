"""Count a container's inbound TCP connections from the kernel's tables.

Source:  Linux, Documentation/networking/proc_net_tcp.rst; net/tcp_states.h.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

_ESTABLISHED, _SYN_RECV, _FIN_WAIT1, _CLOSE_WAIT, _LISTEN = "01", "03", "04", "08", "0A"
# A connection has no inode until it is accepted.
_NO_INODE = "0"


class InboundConnections(Struct, frozen=True):
    """Counts of TCP connections: `waiting` in the accept queue, and `accepted` and still open."""

    waiting: int = 0
    accepted: int = 0


def count_inbound(*tables: str) -> InboundConnections:
    """Return the counts from the contents of /proc/PID/net/tcp and tcp6.

    Pass both tables in one call, because an IPv6 listener also accepts IPv4 connections.
    """
    rows = [row for table in tables for row in _parse_table(table)]
    listening_ports = {port for port, state, _ in rows if state == _LISTEN}
    inbound = [(state, inode) for port, state, inode in rows if port in listening_ports]
    waiting = sum(
        state == _SYN_RECV or (state in {_ESTABLISHED, _CLOSE_WAIT} and inode == _NO_INODE)
        for state, inode in inbound
    )
    accepted = sum(
        state == _FIN_WAIT1 or (state == _ESTABLISHED and inode != _NO_INODE)
        for state, inode in inbound
    )
    return InboundConnections(waiting, accepted)


def parse_exposed_tcp_ports(exposed: Iterable[str]) -> set[int]:
    """Return the TCP port numbers from exposed ports such as `80/tcp`."""
    numbers = (port.removesuffix("/tcp") for port in exposed)
    return {int(number) for number in numbers if number.isdecimal()}


def _parse_table(table: str) -> Iterator[tuple[str, str, str]]:
    """Yield the local port (hexadecimal), the state and the inode of each socket."""
    for line in table.splitlines()[1:]:
        columns = line.split()
        yield columns[1].rpartition(":")[2], columns[3], columns[9]
