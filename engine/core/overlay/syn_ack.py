"""A packet that makes the client of an established TCP connection send an acknowledgement.

A reset needs the connection's sequence numbers, which connection tracking does not show. A client
answers an unexpected SYN with them (RFC 5961, section 4), and the kernel then resets it, since the
connection no longer leads to a task. With ACK set too, connection tracking lets the packet pass.
"""

from __future__ import annotations

import struct
from typing import Final

_TCP: Final = 6
_HOPS: Final = 64
_HEADER_BYTES: Final = 20
_SYN_ACK: Final = 0x5012  # five words of header, and the two flags
_WORD: Final = 0xFFFF
_IPV4_BYTES: Final = 4


def syn_ack_packet(source: tuple[bytes, int], destination: tuple[bytes, int]) -> bytes:
    """Return the IP packet between two packed addresses with ports, for a raw socket."""
    addresses = source[0] + destination[0]
    start = struct.pack("!HHIIHH", source[1], destination[1], 0, 0, _SYN_ACK, _WORD)
    total = sum(word for (word,) in struct.iter_unpack("!H", addresses + start))
    checksum = -(total + _TCP + _HEADER_BYTES) % _WORD
    segment = start + struct.pack("!HH", checksum, 0)
    if len(source[0]) == _IPV4_BYTES:
        # The kernel fills in the header's checksum.
        header = struct.pack("!BBHIBBH", 0x45, 0, 2 * _HEADER_BYTES, 0, _HOPS, _TCP, 0)
    else:
        header = struct.pack("!IHBB", 6 << 28, _HEADER_BYTES, _TCP, _HOPS)
    return header + addresses + segment
