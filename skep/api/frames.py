"""The multiplexed stream (Docker's stdcopy format) of attach, exec and logs without a TTY.

Frame layout:       1 byte stream number, 3 zero bytes, payload length (uint32, big-endian),
                    payload.
Source:             Engine API, "Attach to a container", stream format.
"""

from __future__ import annotations

import struct
from enum import IntEnum

HEADER = struct.Struct(">BxxxI")
FRAME_LIMIT_BYTES = 1 << 32


class Stream(IntEnum):
    """The stream numbers; SYSTEM carries an error of the daemon in the middle of a stream."""

    STDIN = 0
    STDOUT = 1
    STDERR = 2
    SYSTEM = 3


def frame_header(stream: int, length: int) -> bytes:
    """Return the 8-byte header for a payload of `length` bytes."""
    assert length < FRAME_LIMIT_BYTES
    return HEADER.pack(stream, length)


def pack_frame(stream: int, payload: bytes) -> bytes:
    """Return a frame: header and payload."""
    return frame_header(stream, len(payload)) + payload
