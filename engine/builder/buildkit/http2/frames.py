"""Frames of HTTP/2 and of gRPC, without any I/O.

Source:  RFC 9113, sections 4 (frames), 6 (their kinds); gRPC over HTTP/2, length-prefixed messages.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from enum import IntEnum

from api.errors import InvalidArgument

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HEAD_BYTES = 9
FIRST_WINDOW = 65_535  # until settings and window updates say otherwise
FIRST_FRAME_LIMIT = 16_384
WINDOW_LIMIT = (1 << 31) - 1

END_STREAM = ACK = 0x1
END_HEADERS = 0x4
PADDED = 0x8
PRIORITY = 0x20

_PREFIX = struct.Struct(">BI")
_SETTING = struct.Struct(">HI")


class Kind(IntEnum):
    """What a frame is; kinds that are not here are passed over."""

    DATA = 0
    HEADERS = 1
    RST_STREAM = 3
    SETTINGS = 4
    PUSH_PROMISE = 5
    PING = 6
    GOAWAY = 7
    WINDOW_UPDATE = 8
    CONTINUATION = 9


class Setting(IntEnum):
    """Settings that matter to a client of gRPC."""

    ENABLE_PUSH = 2
    MAX_CONCURRENT_STREAMS = 3
    INITIAL_WINDOW_SIZE = 4
    MAX_FRAME_SIZE = 5


class ErrorCode(IntEnum):
    """Reasons of RST_STREAM and GOAWAY. Source: RFC 9113, section 7."""

    PROTOCOL_ERROR = 1
    FLOW_CONTROL_ERROR = 3
    FRAME_SIZE_ERROR = 6
    REFUSED_STREAM = 7
    COMPRESSION_ERROR = 9
    ENHANCE_YOUR_CALM = 11


class BadFrame(InvalidArgument):
    """The other end does not speak HTTP/2, or no gRPC inside of it; `code` is for the GOAWAY."""

    def __init__(self, message: str, code: ErrorCode = ErrorCode.PROTOCOL_ERROR) -> None:
        super().__init__(message)
        self.code = code


Frame = tuple[int, int, int, bytes]  # kind, flags, stream, payload; there are very many

_FIXED_SIZES: dict[int, int] = {Kind.RST_STREAM: 4, Kind.PING: 8, Kind.WINDOW_UPDATE: 4}
_WITH_STREAM = frozenset({Kind.DATA, Kind.HEADERS, Kind.RST_STREAM, Kind.CONTINUATION})
_WITHOUT_STREAM = frozenset({Kind.SETTINGS, Kind.PING, Kind.GOAWAY})


def pack(kind: Kind, flags: int, stream: int, payload: bytes = b"") -> bytes:
    """Return a frame as it goes over the wire."""
    size = len(payload)
    return struct.pack(">BHBBI", size >> 16, size & 0xFFFF, kind, flags, stream) + payload


def pack_settings(settings: dict[Setting, int]) -> bytes:
    """Return a frame with settings."""
    pairs = b"".join(_SETTING.pack(each, value) for each, value in settings.items())
    return pack(Kind.SETTINGS, 0, 0, pairs)


def read_settings(payload: bytes) -> dict[int, int]:
    """Return the settings of a frame. Errors: BadFrame."""
    if len(payload) % _SETTING.size:
        raise BadFrame("settings of a wrong length", ErrorCode.FRAME_SIZE_ERROR)
    settings = dict(_SETTING.iter_unpack(payload))
    if not FIRST_FRAME_LIMIT <= settings.get(Setting.MAX_FRAME_SIZE, FIRST_FRAME_LIMIT) < 1 << 24:
        raise BadFrame("an invalid SETTINGS_MAX_FRAME_SIZE")
    if settings.get(Setting.INITIAL_WINDOW_SIZE, 0) > WINDOW_LIMIT:
        raise BadFrame("an invalid SETTINGS_INITIAL_WINDOW_SIZE", ErrorCode.FLOW_CONTROL_ERROR)
    return settings


def check_frame(kind: int, stream: int, payload: bytes) -> None:
    """Reject a frame whose length or stream does not fit its type. Errors: BadFrame."""
    size = len(payload)
    if size != _FIXED_SIZES.get(kind, size) or (kind == Kind.GOAWAY and size < 8):
        raise BadFrame(f"a {Kind(kind).name} frame of {size} bytes", ErrorCode.FRAME_SIZE_ERROR)
    if kind in (_WITHOUT_STREAM if stream else _WITH_STREAM):
        raise BadFrame(f"a {Kind(kind).name} frame on stream {stream}")


def pack_goaway(last_stream: int, error: BadFrame) -> bytes:
    """Return the frame that ends a connection and says why."""
    reason = error.message[:200].encode(errors="replace")
    return pack(Kind.GOAWAY, 0, 0, struct.pack(">II", last_stream, error.code) + reason)


def pack_window_update(stream: int, size: int) -> bytes:
    """Return a frame that lets the other end send so many bytes more."""
    return pack(Kind.WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))


def unpadded(flags: int, payload: bytes) -> bytes:
    """Return what a frame of data or headers is about. Errors: BadFrame."""
    start, padding = 0, 0
    if flags & PADDED:
        start, padding = 1, payload[0] if payload else 1
    if flags & PRIORITY:
        start += 5
    if start + padding > len(payload):
        raise BadFrame("more padding than payload")
    return payload[start : len(payload) - padding]


class FrameReader:
    """Takes bytes as they come and gives whole frames, after the preface if one is expected."""

    def __init__(self, limit: int, preface: bytes = b"") -> None:
        self._limit = limit
        self._preface = preface
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Yield the frames that are whole by now. Errors: BadFrame for one that is too long."""
        if self._rest:
            data = self._rest + data
        at, end = 0, len(data)
        if self._preface and end >= len(self._preface):
            if not data.startswith(self._preface):
                raise BadFrame("no HTTP/2")
            at, self._preface = len(self._preface), b""
        while end - at >= HEAD_BYTES and not self._preface:
            size = int.from_bytes(data[at : at + 3], "big")
            if size > self._limit:
                raise BadFrame(
                    f"a frame of {size} bytes, more than the {self._limit} agreed on",
                    ErrorCode.FRAME_SIZE_ERROR,
                )
            begin = at + HEAD_BYTES
            if end - begin < size:
                break
            stream = int.from_bytes(data[at + 5 : begin], "big") & WINDOW_LIMIT
            yield data[at + 3], data[at + 4], stream, data[begin : begin + size]
            at = begin + size
        self._rest = data[at:]


def pack_message(message: bytes) -> bytes:
    """Return a message of gRPC with its prefix."""
    return _PREFIX.pack(0, len(message)) + message


class MessageReader:
    """Takes the data of a stream and gives whole messages of gRPC."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._pending = bytearray()
        self._wanted = _PREFIX.size

    @property
    def is_between(self) -> bool:
        """Whether no message has begun."""
        return not self._pending

    @property
    def pending_bytes(self) -> int:
        """The size of the incomplete message so far."""
        return len(self._pending)

    def feed(self, data: bytes) -> list[bytes]:
        """Return the messages that are whole by now. Errors: BadFrame for what cannot be read."""
        if self._pending:
            self._pending += data
            if len(self._pending) < self._wanted:
                return []
            data = bytes(self._pending)
        found = []
        at, end = 0, len(data)
        self._wanted = _PREFIX.size
        while end - at >= _PREFIX.size:
            is_compressed, size = _PREFIX.unpack_from(data, at)
            if is_compressed:
                raise BadFrame("a compressed message, which was not agreed on")
            if size > self._limit:
                raise BadFrame(f"a message of {size} bytes; the limit is {self._limit}")
            begin = at + _PREFIX.size
            if end - begin < size:
                self._wanted = _PREFIX.size + size
                break
            found.append(data[begin : begin + size])
            at = begin + size
        self._pending = bytearray(data[at:])
        return found
