"""Build the Ethernet frames that probe overlay tunnels, and parse the replies.

A probe is addressed to a *responder*, an endpoint on the other node. The kernel replies, so no
process has to listen: an ICMP echo request gets an echo reply, and a stray TCP segment gets a
reset. TCP probes are for containers that ignore pings. ARP and neighbour discovery cannot serve as
probes, because VXLAN devices answer or drop them locally.

A probe carries a token, which the reply echoes. It also carries the token's bitwise complement, so
that the checksum is the same for all tokens.

Source:  RFC 792 and 4443 (echo), RFC 9293 3.10.7.1 (reset), RFC 1071 (checksum).
"""

from __future__ import annotations

import struct
from enum import Enum, auto
from functools import lru_cache
from ipaddress import ip_address
from typing import Final

from engine.networks.core.link_names import derive_endpoint_mac
from engine.paths.core.routes import Route
from skep.api.addresses import get_ip_version

SMALL_BYTES: Final = 64
"""The size of the IP packet of a small probe."""
MARKER: Final = 0x5CE9
"""The identifier of an echo request, and the source port of a TCP probe."""
TOKEN_MASK: Final = 0xFFFFFFFF

ETHERNET_BYTES: Final = 14
ETHER_TYPES: Final = {4: 0x0800, 6: 0x86DD}
IP_HEADER_BYTES: Final = {4: 20, 6: 40}
PROTOCOL_OFFSETS: Final = {4: 9, 6: 6}
ICMP: Final = {4: 1, 6: 58}
ECHO_REPLY: Final = {4: 0, 6: 129}
TCP: Final = 6
SYN, RST, ACK = 0x02, 0x04, 0x10

_ECHO_REQUEST: Final = {4: 8, 6: 128}
_DISCARD_PORT: Final = 9
_HOP_LIMIT: Final = 64
_TOKENS: Final = struct.Struct("!II")


class ProbeKind(Enum):
    """The type of packet used as a probe."""

    ECHO = auto()
    TCP = auto()


def build_probe(route: Route, kind: ProbeKind, size: int, token: int) -> bytes:
    """Return a frame with an IP packet of `size` bytes, which routers may fragment."""
    head, tail_bytes = _build_template(route.source, route.responder, kind, size)
    if kind is ProbeKind.ECHO:
        return head + _TOKENS.pack(token, token ^ TOKEN_MASK) + bytes(tail_bytes)
    # Put the token in the acknowledgement number, which the reset echoes as its sequence number.
    return head[:-16] + _TOKENS.pack(token ^ TOKEN_MASK, token) + head[-8:] + bytes(tail_bytes)


def parse_token(frame: bytes) -> int:
    """Return the token of an echo reply or a reset. A truncated frame gives an arbitrary value."""
    version = 4 if frame[12:14] == b"\x08\x00" else 6
    start = ETHERNET_BYTES + IP_HEADER_BYTES[version]
    protocol_offset = ETHERNET_BYTES + PROTOCOL_OFFSETS[version]
    offset = start + (4 if frame[protocol_offset : protocol_offset + 1] == b"\x06" else 8)
    return int.from_bytes(frame[offset : offset + 4])


def parse_source_mac(frame: bytes) -> str:
    """Return a frame's source MAC address."""
    return frame[6:12].hex(":")


def build_echo_request(version: int) -> bytes:
    """Return an ICMP message for a raw socket. For IPv6, the kernel corrects its checksum."""
    message = struct.pack("!BxxxHxx", _ECHO_REQUEST[version], MARKER)
    return _with_checksum(message, 2, message)


@lru_cache(maxsize=1024)
def _build_template(
    source: tuple[str, ...], responder: tuple[str, ...], kind: ProbeKind, size: int
) -> tuple[bytes, int]:
    """Return a probe's headers without its token, and the number of padding bytes."""
    sources = {get_ip_version(address): address for address in source}
    target = next(address for address in responder if get_ip_version(address) in sources)
    version = get_ip_version(target)
    addresses = ip_address(sources[version]).packed + ip_address(target).packed
    length = size - IP_HEADER_BYTES[version]
    protocol = ICMP[version] if kind is ProbeKind.ECHO else TCP
    pseudo_header = addresses + struct.pack("!HH", protocol, length)
    if kind is ProbeKind.ECHO:
        header = struct.pack("!BxxxHxx", _ECHO_REQUEST[version], MARKER)
        header = _with_checksum(header, 2, header + (pseudo_header if version == 6 else b""))
        tail_bytes = length - len(header) - _TOKENS.size
    else:
        header = struct.pack("!HH8xBB6x", MARKER, _DISCARD_PORT, 5 << 4, ACK)
        header = _with_checksum(header, 16, header + pseudo_header)
        tail_bytes = length - len(header)
    macs = (derive_endpoint_mac(responder) + derive_endpoint_mac(source)).replace(":", "")
    ethernet = bytes.fromhex(macs) + ETHER_TYPES[version].to_bytes(2)
    return ethernet + _build_ip_header(version, protocol, length, addresses) + header, tail_bytes


def _build_ip_header(version: int, protocol: int, length: int, addresses: bytes) -> bytes:
    if version == 6:
        return struct.pack("!IHBB", 6 << 28, length, protocol, _HOP_LIMIT) + addresses
    total = IP_HEADER_BYTES[4] + length
    header = struct.pack("!BxH4xBBxx", 0x45, total, _HOP_LIMIT, protocol) + addresses
    return _with_checksum(header, 10, header)


def _with_checksum(header: bytes, offset: int, checksummed_data: bytes) -> bytes:
    # The one's complement sum of the 16-bit words equals the data, as one integer, modulo 0xFFFF.
    checksum = -int.from_bytes(checksummed_data) % 0xFFFF
    return header[:offset] + checksum.to_bytes(2) + header[offset + 2 :]
