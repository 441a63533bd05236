"""Pack and parse the attributes of netlink messages."""

from __future__ import annotations

import struct
from collections.abc import Iterator

# struct ifinfomsg: family, device type, interface index, flags, change mask.
LINK = struct.Struct("=BxHiII")


def attribute(kind: int, payload: bytes) -> bytes:
    """Return one attribute, padded to four bytes."""
    length = len(payload) + 4
    return struct.pack("=HH", length, kind) + payload + b"\0" * (-length % 4)


def attributes(payload: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (type, payload) for each attribute, with the NLA_F_* bits cleared from the type."""
    offset = 0
    while offset + 4 <= len(payload):
        length, kind = struct.unpack_from("=HH", payload, offset)
        if length < 4:
            return
        yield kind & 0x3FFF, payload[offset + 4 : offset + length]
        offset += length + (-length % 4)


def string(text: str) -> bytes:
    """Encode a NUL-terminated string."""
    return text.encode() + b"\0"


def mac_bytes(text: str) -> bytes:
    """Convert a colon-separated MAC address to its six bytes."""
    return bytes.fromhex(text.replace(":", ""))


def u32(number: int) -> bytes:
    """Encode an unsigned 32-bit integer in native byte order."""
    return struct.pack("=I", number)
