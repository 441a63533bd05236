"""Count connections into a container from the kernel's tables.

Source:  Linux, Documentation/networking/proc_net_tcp.rst; net/tcp_states.h.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

_ESTABLISHED, _OPENING, _SENDING, _HALF_CLOSED, _LISTENING = "01", "03", "04", "08", "0A"
# Not accepted yet.
_NO_OWNER = "0"


class Incoming(Struct, frozen=True):
    """The number of connections waiting to be accepted, and of accepted open ones."""

    waiting: int = 0
    accepted: int = 0


def incoming(*tables: str) -> Incoming:
    """Return the counts from the contents of /proc/PID/net/tcp and tcp6.

    Both are needed together, since an IPv6 listener also accepts IPv4.
    """
    rows = [row for table in tables for row in _rows(table)]
    ports = {port for port, state, _ in rows if state == _LISTENING}
    into = [(state, owner) for port, state, owner in rows if port in ports]
    waiting = sum(
        state == _OPENING or (state in {_ESTABLISHED, _HALF_CLOSED} and owner == _NO_OWNER)
        for state, owner in into
    )
    accepted = sum(
        state == _SENDING or (state == _ESTABLISHED and owner != _NO_OWNER) for state, owner in into
    )
    return Incoming(waiting, accepted)


def listening_ports(*tables: str) -> set[int]:
    """Return the ports with a listener, from the contents of /proc/PID/net/tcp and tcp6."""
    rows = (row for table in tables for row in _rows(table))
    return {int(port, 16) for port, state, _ in rows if state == _LISTENING}


def exposed_tcp_ports(exposed: Iterable[str]) -> set[int]:
    """Return the TCP ports among a container's exposed ones, such as `80/tcp`."""
    numbers = (port.removesuffix("/tcp") for port in exposed)
    return {int(number) for number in numbers if number.isdecimal()}


def _rows(table: str) -> Iterator[tuple[str, str, str]]:
    """Yield each line's port, state and socket owner."""
    for line in table.splitlines()[1:]:
        words = line.split()
        yield words[1].rpartition(":")[2], words[3], words[9]
