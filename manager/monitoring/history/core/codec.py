"""The format of a step, in files and between managers.

"SKEPHIST" │ version, 2 bytes │ CRC-32 of the rest │ `HistoryStep` as MessagePack
"""

from __future__ import annotations

import struct
from typing import Final
from zlib import crc32

from msgspec import DecodeError, msgpack

from manager.reporting.history import HistoryStep

VERSION: Final = 1
MAX_STEP_BYTES: Final = 3 << 20

_MAGIC = b"SKEPHIST"
_HEADER = struct.Struct("<8sHI")
_DECODER = msgpack.Decoder(HistoryStep)


def encode_step(step: HistoryStep) -> bytes:
    """Encode a step."""
    body = msgpack.encode(step)
    return _HEADER.pack(_MAGIC, VERSION, crc32(body)) + body


def decode_step(data: bytes) -> HistoryStep:
    """Decode a step. Errors: ValueError if it is damaged, or has a newer version."""
    if not _HEADER.size <= len(data) <= MAX_STEP_BYTES or not data.startswith(_MAGIC):
        raise ValueError("it is not a step of the history")
    _, version, checksum = _HEADER.unpack_from(data)
    if version != VERSION:
        raise ValueError(f"it has version {version}, and this release reads version {VERSION}")
    body = data[_HEADER.size :]
    if crc32(body) != checksum:
        raise ValueError("its checksum is wrong")
    try:
        return _DECODER.decode(body)
    except DecodeError as error:
        raise ValueError(f"it cannot be decoded: {error}") from error
