"""gRPC's length-prefixed messages.

Source:  gRPC over HTTP/2, "Length-Prefixed-Message".
"""

from __future__ import annotations

import struct
from typing import Final

from skep.api.errors import InvalidArgument, Unsupported

MESSAGE_LIMIT_BYTES: Final = 4 << 20  # callers must split larger payloads

_PREFIX: Final = struct.Struct(">BI")  # compressed flag, length
PREFIX_BYTES: Final = _PREFIX.size


class MessageTooLarge(InvalidArgument):
    """A message exceeds the limit. The text matches grpcio's."""

    grpc = "RESOURCE_EXHAUSTED"

    def __init__(self, size_bytes: int, limit_bytes: int) -> None:
        super().__init__(f"message larger than max ({size_bytes} vs. {limit_bytes})")


def add_prefix(message: bytes) -> bytes:
    """Add the length prefix to a message, without checking its size."""
    return _PREFIX.pack(0, len(message)) + message


def pack_message(message: bytes) -> bytes:
    """Check a message's size, and add the length prefix. Errors: MessageTooLarge."""
    if len(message) > MESSAGE_LIMIT_BYTES:
        raise MessageTooLarge(len(message), MESSAGE_LIMIT_BYTES)
    return add_prefix(message)


def peek_message(data: bytearray, limit_bytes: int = MESSAGE_LIMIT_BYTES) -> bytes | None:
    """Return the first message in a stream's data; None if it is incomplete.

    Errors:  MessageTooLarge as soon as the prefix has arrived; Unsupported if it is compressed.
    """
    if len(data) < PREFIX_BYTES:
        return None
    is_compressed, size_bytes = _PREFIX.unpack_from(data)
    if is_compressed:
        raise Unsupported("the message is compressed; send it without compression")
    if size_bytes > limit_bytes:
        raise MessageTooLarge(size_bytes, limit_bytes)
    end = PREFIX_BYTES + size_bytes
    return bytes(data[PREFIX_BYTES:end]) if len(data) >= end else None
