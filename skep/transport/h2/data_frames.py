"""Merge small DATA frames before h2 sees them.

Clients send three frames for each file of a context, and h2 takes 20 µs for a frame of any size.
A stream's data has no boundaries, so merging changes neither its content nor flow control.
"""

from __future__ import annotations

from skep.transport.h2.limits import FRAME_HEADER_BYTES, FRAME_LIMIT_BYTES

_SIZE_BYTES = 3
_DATA_WITHOUT_FLAGS = b"\0\0"


def merge_data_frames(batch: bytes) -> bytes:
    """Merge consecutive DATA frames of one stream that have no flags; keep all other bytes."""
    parts: list[bytes] = []
    offset = 0
    while len(batch) - offset >= FRAME_HEADER_BYTES:
        kind_and_stream = batch[offset + _SIZE_BYTES : offset + FRAME_HEADER_BYTES]
        payloads, end = _collect_payloads(batch, offset, kind_and_stream)
        if not payloads:
            break
        parts += sum(map(len, payloads)).to_bytes(_SIZE_BYTES), kind_and_stream, *payloads
        offset = end
    return b"".join([*parts, batch[offset:]])


def _collect_payloads(batch: bytes, offset: int, kind_and_stream: bytes) -> tuple[list[bytes], int]:
    """Return the payloads of the frames at `offset` that can become one frame, and their end."""
    payloads: list[bytes] = []
    total_bytes = 0
    while batch.startswith(kind_and_stream, offset + _SIZE_BYTES):
        size = int.from_bytes(batch[offset : offset + _SIZE_BYTES])
        start, total_bytes = offset + FRAME_HEADER_BYTES, total_bytes + size
        if total_bytes > FRAME_LIMIT_BYTES or start + size > len(batch):
            break
        offset = start + size
        payloads.append(batch[start:offset])
        if not kind_and_stream.startswith(_DATA_WITHOUT_FLAGS):
            break
    return payloads, offset
