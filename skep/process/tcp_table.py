"""Parse the kernel's tables of TCP sockets, /proc/PID/net/tcp and tcp6.

Source:  Linux, Documentation/networking/proc_net_tcp.rst; net/tcp_states.h.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import NamedTuple

ESTABLISHED, SYN_RECV, FIN_WAIT1, CLOSE_WAIT, LISTEN = 1, 3, 4, 8, 10


class TcpSocket(NamedTuple):
    """The local end of a socket. A connection's `inode` is 0 until it is accepted."""

    hex_address: str
    port: int
    state: int
    inode: int

    @property
    def packed_address(self) -> bytes:
        """The address in network byte order. The table has each word in the host's order."""
        words = struct.iter_unpack("!I", bytes.fromhex(self.hex_address))
        return b"".join(struct.pack("=I", *word) for word in words)


def parse_tcp_table(table: str) -> Iterator[TcpSocket]:
    """Yield the sockets of a table."""
    for line in table.splitlines()[1:]:
        columns = line.split()
        address, _, port = columns[1].partition(":")
        yield TcpSocket(address, int(port, 16), int(columns[3], 16), int(columns[9]))
