"""Receive the kernel's netlink notifications.

Source:  netlink(7); Documentation/networking/filter.rst for socket filters.
"""

from __future__ import annotations

import asyncio
import errno
import select
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple

from engine.networks.adapters.socket_options import attach_filter, set_buffer_size

INTERFACE_GROUPS = 1, 5, 9, 7, 11
"""The rtnetlink multicast groups of links, and of IPv4 and IPv6 addresses and routes."""

_HEADER = struct.Struct("=IHHII")  # struct nlmsghdr
_KIND_OFFSET, _SENDER_OFFSET = 4, 12
_QUEUE_BYTES = 2 << 20
_PACKET_BYTES = 1 << 16
_MAX_PACKETS = 256
_LOAD_WORD, _LOAD_HALF, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x28, 0x15, 0x06


class Notification(NamedTuple):
    """A notification. `sender` is the port of the socket whose request caused it, if known."""

    kind: int
    sender: int
    payload: bytes


OVERFLOW = Notification(4, 0, b"")  # NLMSG_OVERRUN
"""Signals that the kernel dropped notifications, so anything may have changed."""


class NetlinkWatch:
    """A subscription to multicast groups, in the network namespace of the creating thread."""

    def __init__(self, protocol: int, groups: Iterable[int]) -> None:
        """Subscribe. Errors: OSError."""
        self._stop: Callable[[], None] | None = None
        self._is_congested = False
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._socket = socket.socket(socket.AF_NETLINK, kind, protocol)
        try:
            self._socket.bind((0, sum(1 << (group - 1) for group in groups)))
        except OSError:
            self._socket.close()
            raise
        set_buffer_size(self._socket, socket.SO_RCVBUF, _QUEUE_BYTES)

    def ignore(self, sender: int, kinds: Collection[int] = ()) -> None:
        """Drop notifications from `sender`, or of the given kinds, in the kernel. Errors: OSError.

        Dropped notifications neither wake the daemon nor fill the receive queue.
        """
        # BPF loads values in network byte order, but netlink headers use host byte order.
        tests = [(_LOAD_WORD, _SENDER_OFFSET, socket.htonl(sender))]
        tests += [(_LOAD_HALF, _KIND_OFFSET, socket.htons(kind)) for kind in kinds]
        program = []
        for load, offset, value in tests:
            program += [(load, 0, 0, offset), (_JUMP_IF_EQUAL, 0, 1, value), (_RETURN, 0, 0, 0)]
        attach_filter(self._socket, [*program, (_RETURN, 0, 0, 0xFFFFFFFF)])

    def start(self, on_readable: Callable[[], None]) -> None:
        """Call `on_readable` on the running event loop whenever notifications are pending."""
        # An overflow is reported as a socket error, which makes uvloop stop polling the socket.
        # Instead, watch an intermediate epoll descriptor, which reports the error as readability.
        loop, poller = asyncio.get_running_loop(), select.epoll()
        poller.register(self._socket, select.EPOLLIN)
        loop.add_reader(poller.fileno(), on_readable)

        def stop() -> None:
            loop.remove_reader(poller.fileno())
            poller.close()

        self._stop = stop

    def read(self) -> list[Notification]:
        """Return pending notifications without blocking. A large backlog takes several calls."""
        notifications: list[Notification] = []
        for _ in range(_MAX_PACKETS):
            try:
                notifications += _split_packet(self._socket.recv(_PACKET_BYTES))
            except BlockingIOError:
                break
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                self._is_congested = True
        # The kernel silently drops further notifications until the queue is empty, so report
        # the overflow only after the queue has been drained.
        if self._is_congested and self._is_empty():
            self._is_congested = False
            notifications.append(OVERFLOW)
        return notifications

    def close(self) -> None:
        """End the subscription. After `start`, call this on the event loop."""
        if self._stop is not None:
            self._stop()
            self._stop = None
        self._socket.close()

    def _is_empty(self) -> bool:
        poller = select.poll()
        poller.register(self._socket, select.POLLIN)
        return not poller.poll(0)


def _split_packet(packet: bytes) -> Iterator[Notification]:
    offset = 0
    while offset + _HEADER.size <= len(packet):
        length, kind, _, _, sender = _HEADER.unpack_from(packet, offset)
        if length < _HEADER.size:
            return
        yield Notification(kind, sender, packet[offset + _HEADER.size : offset + length])
        offset += length + (-length % 4)
