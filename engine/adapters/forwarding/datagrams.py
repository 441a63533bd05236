"""Forward UDP datagrams from one published port to the container, and relay the replies.

Each client has its own socket to the container, so that replies can be matched. Idle sockets are
closed after a timeout, like idle conntrack entries.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import struct
import time
from functools import partial
from selectors import EVENT_READ

TYPE_CHECKING = False  # avoids importing `typing`, which is slow to import
if TYPE_CHECKING:
    from selectors import BaseSelector
    from typing import Any

    from engine.adapters.forwarding.fd_budget import FdBudget

MAX_CLIENTS = 1024
_IDLE_TIMEOUT_S = 90.0
_READ_BATCH = 64
_BUFFER = memoryview(bytearray(64 << 10))
# The `socket` module does not define IP_PKTINFO. See ip(7) and ipv6(7).
_IP_PKTINFO = 8
_ANCILLARY_BYTES = 256
# Maps an address family to (socket level, option that enables pktinfo, control message type).
_PKTINFO_OPTIONS = {
    socket.AF_INET: (socket.IPPROTO_IP, _IP_PKTINFO, _IP_PKTINFO),
    socket.AF_INET6: (socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, socket.IPV6_PKTINFO),
}


class DatagramClient:
    """A client's socket to the container, and the pktinfo that sets the source of its replies."""

    def __init__(self, upstream: socket.socket, reply_pktinfo: list[Any]) -> None:
        self.upstream = upstream
        self.reply_pktinfo = reply_pktinfo
        self.last_active_s = time.monotonic()


class DatagramPort:
    """A published UDP port: its bound socket and its clients, least recently active first."""

    def __init__(
        self,
        selector: BaseSelector,
        budget: FdBudget,
        listener: socket.socket,
        target: tuple[str, int],
    ) -> None:
        self._selector = selector
        self._budget = budget
        self._listener = listener
        self._target = target
        self._clients: dict[Any, DatagramClient] = {}
        self._level, option, self._cmsg_type = _PKTINFO_OPTIONS[listener.family]
        listener.setsockopt(self._level, option, 1)
        selector.register(listener, EVENT_READ, self._on_datagram)

    def is_busy(self) -> bool:
        """Return False: after `close_listener` there is nothing to wait for."""
        return False

    def sweep(self) -> None:
        """Close the sockets of clients that have been idle for `_IDLE_TIMEOUT_S`."""
        cutoff_s = time.monotonic() - _IDLE_TIMEOUT_S
        while self._clients:
            address, client = next(iter(self._clients.items()))
            if client.last_active_s > cutoff_s:
                return
            self._close_client(address)

    def close_listener(self) -> None:
        """Stop forwarding datagrams and replies."""
        self.close()

    def close(self) -> None:
        """Close the listening socket and the sockets of all clients."""
        for address in list(self._clients):
            self._close_client(address)
        self._selector.unregister(self._listener)
        self._listener.close()

    def _on_datagram(self, _: int) -> None:
        for _ in range(_READ_BATCH):
            try:
                count, ancillary, _flags, address = self._listener.recvmsg_into(
                    [_BUFFER], _ANCILLARY_BYTES
                )
            except OSError:
                return
            with contextlib.suppress(OSError):
                # On error, for example if the send buffer is full, the datagram is dropped.
                if address not in self._clients:
                    self._clients[address] = self._new_client(address, ancillary)
                self._touch(address).upstream.send(_BUFFER[:count])

    def _touch(self, address: Any) -> DatagramClient:
        """Return a client, and mark it as the most recently active."""
        client = self._clients[address] = self._clients.pop(address)
        client.last_active_s = time.monotonic()
        return client

    def _new_client(self, address: Any, ancillary: list[Any]) -> DatagramClient:
        if len(self._clients) >= MAX_CLIENTS:
            self._close_client(next(iter(self._clients)))
        if not self._budget.acquire(1):
            raise OSError(errno.EMFILE, "too many clients")
        family = socket.AF_INET6 if ":" in self._target[0] else socket.AF_INET
        with contextlib.ExitStack() as on_failure:
            on_failure.callback(self._budget.release, 1)
            upstream = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            on_failure.callback(upstream.close)
            upstream.connect(self._target)
            self._selector.register(upstream, EVENT_READ, partial(self._on_reply, address))
            on_failure.pop_all()
        return DatagramClient(
            upstream,
            [
                self._build_reply_pktinfo(cmsg_data)
                for _level, cmsg_type, cmsg_data in ancillary
                if cmsg_type == self._cmsg_type
            ],
        )

    def _build_reply_pktinfo(self, info: bytes) -> tuple[int, int, bytes]:
        """Return the ancillary data that sends replies from the address that the client used."""
        if self._listener.family == socket.AF_INET:
            return self._level, self._cmsg_type, struct.pack("=i4s4x", 0, info[8:12])
        is_link_local = info[0] == 0xFE and info[1] & 0xC0 == 0x80  # fe80::/10
        return self._level, self._cmsg_type, info if is_link_local else info[:16] + bytes(4)

    def _on_reply(self, address: Any, _: int) -> None:
        client = self._touch(address)
        for _ in range(_READ_BATCH):
            try:
                count = client.upstream.recv_into(_BUFFER)
                self._listener.sendmsg([_BUFFER[:count]], client.reply_pktinfo, 0, address)
            except OSError:
                return

    def _close_client(self, address: Any) -> None:
        client = self._clients.pop(address)
        self._budget.release(1)
        self._selector.unregister(client.upstream)
        client.upstream.close()
