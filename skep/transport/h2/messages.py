"""Encode and decode gRPC's length-prefixed messages.

Source:  gRPC over HTTP/2, "Length-Prefixed-Message".
"""

from __future__ import annotations

import struct

from skep.transport.h2.limits import ProtocolViolation

_PREFIX = struct.Struct(">BI")  # compressed flag, length


def pack_message(message: bytes) -> bytes:
    """Return a message with its prefix."""
    return _PREFIX.pack(0, len(message)) + message


class MessageReader:
    """Splits a stream's data into messages."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._pending = bytearray()
        self._needed_bytes = _PREFIX.size

    @property
    def pending_bytes(self) -> int:
        """The size of the incomplete message so far."""
        return len(self._pending)

    def feed(self, data: bytes) -> list[bytes]:
        """Return the messages that this data completes. Errors: ProtocolViolation."""
        if self._pending:
            self._pending += data
            if len(self._pending) < self._needed_bytes:
                return []
            data = bytes(self._pending)
        messages = []
        offset, end = 0, len(data)
        self._needed_bytes = _PREFIX.size
        while end - offset >= _PREFIX.size:
            is_compressed, size = _PREFIX.unpack_from(data, offset)
            if is_compressed:
                raise ProtocolViolation("a compressed message, but compression was not negotiated")
            if size > self._limit_bytes:
                raise ProtocolViolation(
                    f"a message of {size} bytes; the limit is {self._limit_bytes}"
                )
            start = offset + _PREFIX.size
            if end - start < size:
                self._needed_bytes = _PREFIX.size + size
                break
            messages.append(data[start : start + size])
            offset = start + size
        self._pending = bytearray(data[offset:])
        return messages
