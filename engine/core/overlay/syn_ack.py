"""Build the SYN-ACK packet that is used to reset a client's established TCP connection.

A valid RST needs the connection's sequence numbers, which conntrack does not expose. An unexpected
SYN makes the client send a challenge ACK (RFC 5961, section 4) with the sequence numbers. The
kernel answers that ACK with an RST, because the connection's conntrack entry has been deleted and
it is no longer translated to a task. The ACK flag is set so that conntrack lets the SYN through.
"""

from __future__ import annotations

import struct
from typing import Final

_IPPROTO_TCP: Final = 6
_TTL: Final = 64
_HEADER_BYTES: Final = 20
_SYN_ACK: Final = 0x5012  # data offset 5 (no options), flags SYN and ACK
_UINT16_MAX: Final = 0xFFFF
_IPV4_BYTES: Final = 4


def build_syn_ack(source: tuple[bytes, int], destination: tuple[bytes, int]) -> bytes:
    """Return an IP packet for a raw socket. Each argument is a (packed address, port) pair."""
    source_ip, source_port = source
    destination_ip, destination_port = destination
    addresses = source_ip + destination_ip
    tcp_fields = struct.pack("!HHIIHH", source_port, destination_port, 0, 0, _SYN_ACK, _UINT16_MAX)
    word_sum = sum(word for (word,) in struct.iter_unpack("!H", addresses + tcp_fields))
    checksum = -(word_sum + _IPPROTO_TCP + _HEADER_BYTES) % _UINT16_MAX
    segment = tcp_fields + struct.pack("!HH", checksum, 0)
    if len(source_ip) == _IPV4_BYTES:
        # The kernel fills in the header's checksum.
        header = struct.pack("!BBHIBBH", 0x45, 0, 2 * _HEADER_BYTES, 0, _TTL, _IPPROTO_TCP, 0)
    else:
        header = struct.pack("!IHBB", 6 << 28, _HEADER_BYTES, _IPPROTO_TCP, _TTL)
    return header + addresses + segment
