"""Forward UDP datagrams of one published port to the container, and its answers back.

Each client has its own socket to the container, so that answers can be assigned. Idle sockets are
closed after a while, as the kernel drops idle flows.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
import time
from functools import partial
from selectors import EVENT_READ

TYPE_CHECKING = False  # the module typing costs milliseconds
if TYPE_CHECKING:
    from selectors import BaseSelector
    from typing import Any

    from engine.adapters.forwarding.fd_budget import FdBudget

MOST_OF_A_PORT = 1024
_QUIET_S = 90.0
_AT_ONCE = 64
_BUFFER = memoryview(bytearray(64 << 10))
# Source: ip(7) and ipv6(7), IP_PKTINFO and IPV6_PKTINFO; the former has no name in `socket`.
_IP_PKTINFO = 8
_INFO = {
    socket.AF_INET: (socket.IPPROTO_IP, _IP_PKTINFO, _IP_PKTINFO),
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, socket.IPV6_PKTINFO),
}


class Client:
    """A client: its socket to the container, and its address for answers."""

    def __init__(self, server: socket.socket, answer_from: list[Any]) -> None:
        self.server = server
        self.answer_from = answer_from
        self.last_s = time.monotonic()


class DatagramPort:
    """A bound socket, and its clients, the longest inactive ones first."""

    def __init__(
        self, selector: BaseSelector, room: FdBudget, door: socket.socket, target: tuple[str, int]
    ) -> None:
        self._selector = selector
        self._room = room
        self._door = door
        self._target = target
        self._clients: dict[Any, Client] = {}
        self._level, option, self._kind = _INFO[door.family]
        door.setsockopt(self._level, option, 1)
        selector.register(door, EVENT_READ, self._take)

    def is_busy(self) -> bool:
        """Return False: after `close_door` there is nothing to wait for."""
        return False

    def sweep(self) -> None:
        """Close the sockets of clients that have been inactive for long."""
        before_s = time.monotonic() - _QUIET_S
        while self._clients:
            address, client = next(iter(self._clients.items()))
            if client.last_s > before_s:
                return
            self._forget(address)

    def close_door(self) -> None:
        """Stop forwarding datagrams and answers."""
        self.close()

    def close(self) -> None:
        """Close the sockets of all clients, and the port."""
        for address in list(self._clients):
            self._forget(address)
        self._selector.unregister(self._door)
        self._door.close()

    def _take(self, _: int) -> None:
        for _ in range(_AT_ONCE):
            try:
                count, notes, _flags, address = self._door.recvmsg_into([_BUFFER], 256)
            except OSError:
                return
            with contextlib.suppress(OSError):
                # Otherwise the datagram is lost, for example if too many are queued.
                if address not in self._clients:
                    self._clients[address] = self._new_client(address, notes)
                self._heard(address).server.send(_BUFFER[:count])

    def _heard(self, address: Any) -> Client:
        """Return a client, and mark it as the most recently active."""
        client = self._clients[address] = self._clients.pop(address)
        client.last_s = time.monotonic()
        return client

    def _new_client(self, address: Any, notes: list[Any]) -> Client:
        if len(self._clients) >= MOST_OF_A_PORT:
            self._forget(next(iter(self._clients)))
        if not self._room.take(1):
            raise OSError(errno.EMFILE, "too many clients")
        family = socket.AF_INET6 if ":" in self._target[0] else socket.AF_INET
        server = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            server.connect(self._target)
            self._selector.register(server, EVENT_READ, partial(self._answer, address))
        except OSError:
            self._room.give_back(1)
            server.close()
            raise
        return Client(server, [self._source(note[2]) for note in notes if note[1] == self._kind])

    def _source(self, info: bytes) -> tuple[int, int, bytes]:
        """Return the ancillary data that sends answers from the address that the client used."""
        if self._door.family == socket.AF_INET:
            return self._level, self._kind, struct.pack("=i4s4x", 0, info[8:12])
        is_link_local = info[0] == 0xFE and info[1] & 0xC0 == 0x80
        return self._level, self._kind, info if is_link_local else info[:16] + bytes(4)

    def _answer(self, address: Any, _: int) -> None:
        client = self._heard(address)
        for _ in range(_AT_ONCE):
            try:
                count = client.server.recv_into(_BUFFER)
                self._door.sendmsg([_BUFFER[:count]], client.answer_from, 0, address)
            except OSError:
                return

    def _forget(self, address: Any) -> None:
        client = self._clients.pop(address)
        self._room.give_back(1)
        self._selector.unregister(client.server)
        client.server.close()
