"""The frames of HTTP/2: their types, flags, settings and error codes.

Source:  RFC 9113, sections 4, 6 and 7.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import Final

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER: Final = struct.Struct(">IBI")  # length and type, flags, stream id
FRAME_LIMIT_BYTES: Final = 16 << 10
DEFAULT_WINDOW_BYTES: Final = 65_535
MAX_31_BITS: Final = (1 << 31) - 1  # the largest stream id, and the largest window

DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS = range(5)
PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(5, 10)

ACK = END_STREAM = 0x01
END_HEADERS, PADDED, HAS_PRIORITY = 0x04, 0x08, 0x20

_SETTING: Final = struct.Struct(">HI")
_PRIORITY_BYTES: Final = 5


class Setting(IntEnum):
    """The identifiers in a SETTINGS frame."""

    HEADER_TABLE_SIZE = 1
    ENABLE_PUSH = 2
    MAX_CONCURRENT_STREAMS = 3
    INITIAL_WINDOW_SIZE = 4
    MAX_HEADER_LIST_SIZE = 6
    MAY_STALL = 0xF5EB
    """A Skep extension: the sender answers pings on its event loop, so its ACKs may be late."""


class ErrorCode(IntEnum):
    """The reasons in RST_STREAM and GOAWAY frames."""

    NO_ERROR = 0
    PROTOCOL_ERROR = 1
    FLOW_CONTROL_ERROR = 3
    STREAM_CLOSED = 5
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    CANCEL = 8
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class Http2Error(Exception):
    """The peer violated HTTP/2 or a limit, which ends the connection."""

    def __init__(self, message: str, code: ErrorCode = ErrorCode.PROTOCOL_ERROR) -> None:
        super().__init__(message)
        self.code = code


def pack_frame_header(kind: int, flags: int, stream_id: int, size_bytes: int) -> bytes:
    """Return the nine bytes that precede a frame's payload."""
    return FRAME_HEADER.pack(size_bytes << 8 | kind, flags, stream_id)


def pack_settings(settings: dict[Setting, int]) -> bytes:
    """Return the payload of a SETTINGS frame."""
    return b"".join(_SETTING.pack(*setting) for setting in settings.items())


def parse_settings(payload: bytes) -> dict[int, int]:
    """Return the last value of each setting in a SETTINGS frame. Errors: Http2Error."""
    if len(payload) % _SETTING.size:
        raise Http2Error("a SETTINGS frame ends within a setting", ErrorCode.FRAME_SIZE_ERROR)
    return dict(_SETTING.iter_unpack(payload))


def parse_integer(payload: bytes) -> int:
    """Return the payload of a RST_STREAM or WINDOW_UPDATE frame. Errors: Http2Error."""
    if len(payload) != 4:
        raise Http2Error("a frame of four bytes has another size", ErrorCode.FRAME_SIZE_ERROR)
    return int.from_bytes(payload) & MAX_31_BITS


def strip_padding(payload: bytes) -> bytes:
    """Return the content of a frame with the flag PADDED. Errors: Http2Error."""
    if not payload or payload[0] >= len(payload):
        raise Http2Error("the padding is longer than its frame")
    return payload[1 : len(payload) - payload[0]]


def strip_priority(payload: bytes) -> bytes:
    """Return the content of a frame with the flag HAS_PRIORITY. Errors: Http2Error."""
    if len(payload) < _PRIORITY_BYTES:
        raise Http2Error("a HEADERS frame ends within its priority", ErrorCode.FRAME_SIZE_ERROR)
    return payload[_PRIORITY_BYTES:]
