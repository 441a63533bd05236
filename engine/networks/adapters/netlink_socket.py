"""A netlink socket: send requests, wait for their acknowledgements, and dump objects.

Source:  linux/netlink.h; netlink(7).
"""

from __future__ import annotations

import os
import socket
import struct
import threading
from collections.abc import Collection, Iterator

from msgspec import Struct

from engine.networks.adapters.netlink_attributes import (
    IFINFOMSG,
    pack_attribute,
    pack_string,
    parse_attributes,
)

_REQUEST, _DUMP = 0x1, 0x300
GET_LINK = 18
_IFLA_IFNAME = 3
_ERROR, _DONE = 2, 3
_NLM_F_CAPPED, _NLM_F_ACK_TLVS = 0x100, 0x200
_NLMSGERR_ATTR_MSG = 1
_SOL_NETLINK, _EXT_ACK = 270, 11
_TIMEOUT_S = 20.0
_HEADER = struct.Struct("=IHHII")


class NetlinkMessage(Struct, frozen=True):
    """A netlink request with its message type, flags and payload."""

    kind: int
    flags: int
    body: bytes


class NetlinkError(OSError):
    """The kernel rejected a message. The text includes its extended ACK message, if any."""


class NetlinkSocket:
    """A thread-safe netlink socket, bound to the network namespace in which it was created."""

    def __init__(self, protocol: int = socket.NETLINK_ROUTE) -> None:
        self._lock = threading.Lock()
        self._sequence = 0
        self._socket = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol
        )
        self._socket.bind((0, 0))
        self._socket.setsockopt(_SOL_NETLINK, _EXT_ACK, 1)
        self._socket.settimeout(_TIMEOUT_S)

    def send(self, *messages: NetlinkMessage, ignore: Collection[int] = ()) -> None:
        """Send messages together; return when the kernel has processed all of them, in order.

        Errors:  NetlinkError for the first failed message whose errno is not in `ignore`. The
                 kernel still processes the messages after a failed one.
        """
        with self._lock:
            first = self._sequence + 1
            packets = []
            for message in messages:
                self._sequence += 1
                packets.append(_pack(message, self._sequence))
            self._socket.send(b"".join(packets))
            self._await_acks(first, self._sequence, ignore)

    def dump(self, kind: int, body: bytes) -> list[bytes]:
        """Return the bodies of all objects of a kind. Errors: NetlinkError."""
        with self._lock:
            self._sequence += 1
            self._socket.send(_pack(NetlinkMessage(kind, _REQUEST | _DUMP, body), self._sequence))
            bodies: list[bytes] = []
            while True:
                for reply_type, _, sequence, payload in _split_messages(self._socket.recv(1 << 18)):
                    if sequence != self._sequence:
                        continue
                    if reply_type == _DONE:
                        return bodies
                    if reply_type == _ERROR:
                        raise _parse_error(payload, b"")
                    bodies.append(payload)

    @property
    def port(self) -> int:
        """The socket's port id, which the kernel reports as the sender of its changes."""
        return int(self._socket.getsockname()[0])

    def index_of(self, name: str) -> int:
        """Return the index of an interface. Errors: NetlinkError, with ENODEV if there is none."""
        index: int = struct.unpack_from("=i", self.get_link(name), 4)[0]
        return index

    def get_link(self, name: str) -> bytes:
        """Return the kernel's description of an interface. Errors: as `index_of`."""
        body = IFINFOMSG.pack(0, 0, 0, 0, 0) + pack_attribute(_IFLA_IFNAME, pack_string(name))
        with self._lock:
            self._sequence += 1
            self._socket.send(_pack(NetlinkMessage(GET_LINK, _REQUEST, body), self._sequence))
            while True:
                for reply_type, flags, sequence, payload in _split_messages(
                    self._socket.recv(1 << 16)
                ):
                    if sequence != self._sequence:
                        continue
                    if reply_type == _ERROR:
                        raise _parse_error(payload, _parse_extended_ack(payload, flags))
                    return payload

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def _await_acks(self, first: int, last: int, ignore: Collection[int]) -> None:
        failure: NetlinkError | None = None
        pending_acks = last - first + 1
        while pending_acks:
            for reply_type, flags, sequence, payload in _split_messages(self._socket.recv(1 << 16)):
                if reply_type != _ERROR or not first <= sequence <= last:
                    continue  # a late reply to an earlier request that timed out
                pending_acks -= 1
                code = -struct.unpack_from("=i", payload)[0]
                if code and code not in ignore and failure is None:
                    failure = _parse_error(payload, _parse_extended_ack(payload, flags))
        if failure is not None:
            raise failure


def _pack(message: NetlinkMessage, sequence: int) -> bytes:
    length = _HEADER.size + len(message.body)
    return _HEADER.pack(length, message.kind, message.flags, sequence, 0) + message.body


def _split_messages(packet: bytes) -> Iterator[tuple[int, int, int, bytes]]:
    """Yield (type, flags, sequence, payload) of each message of a packet."""
    offset = 0
    while offset + _HEADER.size <= len(packet):
        length, kind, flags, sequence, _ = _HEADER.unpack_from(packet, offset)
        yield kind, flags, sequence, packet[offset + _HEADER.size : offset + length]
        offset += length + (-length % 4)


def _parse_extended_ack(payload: bytes, flags: int) -> bytes:
    """Return the extended ACK message (NLMSGERR_ATTR_MSG) of an error, or b""."""
    if not flags & _NLM_F_ACK_TLVS:
        return b""
    is_capped = bool(flags & _NLM_F_CAPPED)  # the request is echoed as a header only
    request_length = struct.unpack_from("=I", payload, 4)[0]
    start = 4 + (_HEADER.size if is_capped else request_length + (-request_length % 4))
    return dict(parse_attributes(payload[start:])).get(_NLMSGERR_ATTR_MSG, b"").rstrip(b"\0")


def _parse_error(payload: bytes, explanation: bytes) -> NetlinkError:
    error_number = -struct.unpack_from("=i", payload)[0]
    detail = f" ({explanation.decode(errors='replace')})" if explanation else ""
    return NetlinkError(error_number, f"{os.strerror(error_number)}{detail}")
