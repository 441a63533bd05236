"""Build HTTP/2 frames by hand, invalid ones included. Source: RFC 9113, sections 4 and 6."""

from __future__ import annotations

import struct
from enum import IntEnum

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
END_HEADERS, PADDED, PRIORITY = 0x4, 0x8, 0x20


class FrameType(IntEnum):
    """The type byte of a frame."""

    DATA = 0
    HEADERS = 1
    RST_STREAM = 3
    SETTINGS = 4
    PUSH_PROMISE = 5
    PING = 6
    GOAWAY = 7
    WINDOW_UPDATE = 8
    CONTINUATION = 9


def pack(kind: int, flags: int, stream_id: int, payload: bytes = b"") -> bytes:
    """Return a frame's bytes."""
    return len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream_id) + payload


def pack_settings(settings: dict[int, int]) -> bytes:
    """Return a SETTINGS frame."""
    pairs = b"".join(struct.pack(">HI", *setting) for setting in settings.items())
    return pack(FrameType.SETTINGS, 0, 0, pairs)
