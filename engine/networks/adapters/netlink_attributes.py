"""Pack and parse the attributes of netlink messages."""

from __future__ import annotations

import struct
from collections.abc import Iterator

_HEADER_BYTES = 4  # struct nlattr: length and type
_NLA_TYPE_MASK = 0x3FFF
# struct ifinfomsg: family, device type, interface index, flags, change mask.
IFINFOMSG = struct.Struct("=BxHiII")


def pack_attribute(kind: int, payload: bytes) -> bytes:
    """Return one attribute, padded to four bytes."""
    length = len(payload) + _HEADER_BYTES
    return struct.pack("=HH", length, kind) + payload + b"\0" * (-length % 4)


def parse_attributes(payload: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (type, payload) for each attribute, with the NLA_F_* bits cleared from the type."""
    offset = 0
    while offset + _HEADER_BYTES <= len(payload):
        length, kind = struct.unpack_from("=HH", payload, offset)
        if length < _HEADER_BYTES:
            return
        yield kind & _NLA_TYPE_MASK, payload[offset + _HEADER_BYTES : offset + length]
        offset += length + (-length % 4)


def pack_string(text: str) -> bytes:
    """Encode a NUL-terminated string."""
    return text.encode() + b"\0"


def pack_mac(text: str) -> bytes:
    """Convert a colon-separated MAC address to its six bytes."""
    return bytes.fromhex(text.replace(":", ""))


def pack_u32(number: int) -> bytes:
    """Encode an unsigned 32-bit integer in native byte order."""
    return struct.pack("=I", number)
