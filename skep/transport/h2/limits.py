"""HTTP/2 limits that h2 does not enforce: on memory, and on CPU time per event loop iteration.

Small DATA frames are merged before h2 sees them.
Clients send three frames per build context file, and h2 takes 20 µs for a frame of any size.
Frame boundaries carry no meaning, so merging changes neither the content nor flow control.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sized
from typing import Any

import hpack
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError

from skep.transport.core.frames import (
    CONTINUATION,
    DATA,
    FRAME_HEADER,
    GOAWAY,
    HEADERS,
    MAX_31_BITS,
    SETTINGS,
)
from skep.transport.core.header_blocks import THREE_SIZE_UPDATES

FRAME_LIMIT_BYTES = 256 << 10
HEADERS_LIMIT_BYTES = 64 << 10
FRAME_HEADER_BYTES = FRAME_HEADER.size

# Estimated CPU costs, in units of the cost of processing one byte of DATA.
_WORK_PER_BATCH = 128 << 10
_FRAME_WORK, _HEADER_BYTE_WORK, _STREAM_WORK = 1024, 128, 16

_SIZE_BYTES = 3
_DATA_WITHOUT_FLAGS = b"\0\0"


class ProtocolViolation(ProtocolError):
    """The peer violated HTTP/2, gRPC's framing or a limit; `error_code` goes into the GOAWAY."""

    def __init__(self, message: str, error_code: ErrorCodes = ErrorCodes.PROTOCOL_ERROR) -> None:
        super().__init__(message)
        self.error_code = error_code


class FrameBatcher:
    """Splits received bytes into batches of whole frames, reading only the frame headers.

    h2 processes all of its input in one call, and checks a frame's size only after buffering it.
    It also rejects every frame after a GOAWAY, although open streams may still finish, so a GOAWAY
    is reported separately.
    """

    def __init__(self, preface_bytes: int = 0) -> None:
        self._preface_bytes = preface_bytes
        self._partial_frame = b""

    def feed(self, data: bytes, streams: Sized) -> Iterator[bytes | int]:
        """Yield batches, and the last stream ID of each GOAWAY. Errors: ProtocolViolation.

        `streams` holds the open streams. h2 may iterate over all of them for each control frame.
        """
        if self._preface_bytes:
            preface, data = data[: self._preface_bytes], data[self._preface_bytes :]
            self._preface_bytes -= len(preface)
            yield preface
        data = self._partial_frame + data
        start = offset = work = 0
        while len(data) - offset >= FRAME_HEADER_BYTES:
            size, kind = int.from_bytes(data[offset : offset + 3]), data[offset + 3]
            if size > FRAME_LIMIT_BYTES:
                yield data[start:offset]
                raise ProtocolViolation(
                    f"a frame of {size} bytes; the limit is {FRAME_LIMIT_BYTES}",
                    ErrorCodes.FRAME_SIZE_ERROR,
                )
            payload_start = offset + FRAME_HEADER_BYTES
            if payload_start + size > len(data):
                break
            # A valid GOAWAY is on stream 0, and starts with the 31-bit last stream ID.
            if kind == GOAWAY and size >= 8 and not any(data[offset + 5 : payload_start]):
                yield data[start:offset]
                yield int.from_bytes(data[payload_start : payload_start + 4]) & MAX_31_BITS
                start, work = payload_start + size, 0
            offset = payload_start + size
            work += _FRAME_WORK + (
                size if kind == DATA else _estimate_control_work(kind, size, streams)
            )
            if work > _WORK_PER_BATCH:
                yield data[start:offset]
                start, work = offset, 0
        self._partial_frame = data[offset:]
        if start < offset:
            yield data[start:offset]


def _estimate_control_work(kind: int, size: int, streams: Sized) -> int:
    if kind == SETTINGS:
        return _WORK_PER_BATCH  # h2 iterates over every setting that the peer has ever sent
    byte_work = _HEADER_BYTE_WORK if kind in {HEADERS, CONTINUATION} else 1
    return size * byte_work + len(streams) * _STREAM_WORK


class BoundedDecoder(hpack.Decoder):
    """An HPACK decoder that rejects blocks which would take long to decode."""

    def decode(self, data: bytes, raw: bool = False) -> Iterable[hpack.HeaderTuple]:
        """Decode a header block. Errors: ProtocolViolation."""
        if len(data) > HEADERS_LIMIT_BYTES:
            limit_kib = HEADERS_LIMIT_BYTES >> 10
            raise ProtocolViolation(f"headers that are too long: the limit is {limit_kib} KiB")
        if THREE_SIZE_UPDATES.match(data):
            raise ProtocolViolation("too many table size updates", ErrorCodes.COMPRESSION_ERROR)
        try:
            return super().decode(data, raw)
        except hpack.HPACKError as error:
            raise ProtocolViolation(str(error), ErrorCodes.COMPRESSION_ERROR) from error


class PlainEncoder(hpack.Encoder):
    """An HPACK encoder without Huffman coding, which takes quadratic time on long values."""

    def encode(self, headers: Any, huffman: bool = False) -> bytes:
        """Encode a header block."""
        if self.header_table_size:  # disable the dynamic table to satisfy any peer's size limit
            self.header_table_size = 0
        return super().encode(headers, huffman)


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
    """Return the payloads of the mergeable frames at `offset`, and the offset after them."""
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
