"""Build and parse the pings that nodes send inside WireGuard.

The peer's kernel answers, so a node whose daemon is away still counts as reachable. A ping's
identifier is its `ProbeKind`, which also tells the peer's daemon why it was sent.
Source:  RFC 792.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final, NamedTuple

ECHO_REPLY, ECHO_REQUEST = 0, 8
MIN_PROBE_BYTES: Final = 28  # the IP and ICMP headers

_IP_HEADER_BYTES: Final = 20
_ECHO: Final = struct.Struct("!BBHHH")  # type, code, checksum, identifier, sequence number


class ProbeKind(IntEnum):
    """The purpose of a ping."""

    LIVENESS = 0x5B01
    NEW_PATH = 0x5B02  # the sender has changed the endpoint, or has made a new session
    NEXT_KEY = 0x5B03  # the sender is about to use its next key
    MTU = 0x5B04  # the sequence number is the packet's size


class Probe(NamedTuple):
    """A ping to or from the peer with this address."""

    address: str
    kind: ProbeKind
    sequence: int
    is_reply: bool = False


_KINDS: Final = {kind.value: kind for kind in ProbeKind}


def pack_probe(probe: Probe) -> bytes:
    """Return the ICMP message of a request."""
    total = (ECHO_REQUEST << 8) + probe.kind + probe.sequence
    checksum = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    padding = bytes(probe.sequence - MIN_PROBE_BYTES if probe.kind is ProbeKind.MTU else 0)
    return _ECHO.pack(ECHO_REQUEST, 0, checksum, probe.kind, probe.sequence) + padding


def parse_probe(address: str, packet: bytes) -> Probe | None:
    """Parse the start of an IP packet with an ICMP message; return None if it is not a probe."""
    if len(packet) < MIN_PROBE_BYTES or packet[0] & 0xF != _IP_HEADER_BYTES // 4:
        return None
    message_type, _, _, identifier, sequence = _ECHO.unpack_from(packet, _IP_HEADER_BYTES)
    if message_type not in (ECHO_REPLY, ECHO_REQUEST) or identifier not in _KINDS:
        return None
    return Probe(address, _KINDS[identifier], sequence, is_reply=message_type == ECHO_REPLY)
