"""Split the bytes from an HTTP/2 peer into frames, and rate-limit overhead frames.

Source:  RFC 9113, sections 3.4, 4 and 10.5.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from skep.transport.core import frames
from skep.transport.core.frames import (
    END_HEADERS,
    FRAME_HEADER,
    FRAME_LIMIT_BYTES,
    MAX_31_BITS,
    ErrorCode,
    Http2Error,
)
from skep.transport.core.header_blocks import HEADERS_LIMIT_BYTES

OVERHEAD_FRAME_LIMIT: Final = 5_000
"""The maximum number of overhead frames (pings, resets, settings, empty frames) per second."""

Frame = tuple[int, int, int, bytes]
"""A frame's type, flags, stream id and payload."""


class FrameReader:
    """Parses the incoming frames of one connection.

    The fragments of a header block are joined into a single HEADERS frame, with its padding and
    priority fields removed.
    """

    __slots__ = (
        "_missing_preface",
        "_overhead_frames",
        "_overhead_since_s",
        "_partial_block",
        "_partial_frame",
    )

    def __init__(self, *, is_server: bool) -> None:
        self._missing_preface = frames.PREFACE if is_server else b""
        self._partial_frame = b""
        self._partial_block: Frame | None = None
        self._overhead_frames, self._overhead_since_s = 0, 0.0

    def read(self, data: bytes, now_s: float) -> Iterator[Frame]:
        """Add `data` to the buffered input, and yield each complete frame. Errors: Http2Error."""
        if self._missing_preface:
            data = self._strip_preface(data)
        if now_s - self._overhead_since_s > 1:
            self._overhead_frames, self._overhead_since_s = 0, now_s
        data = self._partial_frame + data
        offset, end = 0, len(data)
        while (start := offset + FRAME_HEADER.size) <= end:
            size_and_kind, flags, stream_id = FRAME_HEADER.unpack_from(data, offset)
            size, kind = size_and_kind >> 8, size_and_kind & 0xFF
            if size > FRAME_LIMIT_BYTES:
                raise Http2Error(f"a frame has {size} bytes", ErrorCode.FRAME_SIZE_ERROR)
            if start + size > end:
                break
            offset = start + size
            frame = kind, flags, stream_id & MAX_31_BITS, data[start:offset]
            if kind != frames.HEADERS and self._partial_block is None:
                yield frame
            elif (block := self._join_block(*frame)) is not None:
                yield block
        self._partial_frame = data[offset:]

    def count_overhead(self) -> None:
        """Count an overhead frame. Errors: Http2Error if the rate limit is exceeded."""
        self._overhead_frames += 1
        if self._overhead_frames > OVERHEAD_FRAME_LIMIT:
            raise Http2Error("too many frames without content", ErrorCode.ENHANCE_YOUR_CALM)

    def _strip_preface(self, data: bytes) -> bytes:
        start = data[: len(self._missing_preface)]
        if not self._missing_preface.startswith(start):
            raise Http2Error("the client does not speak HTTP/2")
        self._missing_preface = self._missing_preface[len(start) :]
        return data[len(start) :]

    def _join_block(self, kind: int, flags: int, stream_id: int, payload: bytes) -> Frame | None:
        """Add a fragment to the current header block; return the block once it is complete."""
        if self._partial_block is None:
            payload = frames.strip_padding(payload) if flags & frames.PADDED else payload
            payload = frames.strip_priority(payload) if flags & frames.HAS_PRIORITY else payload
        else:
            _, first_flags, first_stream_id, start = self._partial_block
            if kind != frames.CONTINUATION or stream_id != first_stream_id:
                raise Http2Error("another frame interrupts a header block")
            if len(start) + len(payload) > HEADERS_LIMIT_BYTES:
                raise Http2Error("a header block is too long", ErrorCode.ENHANCE_YOUR_CALM)
            self.count_overhead()
            flags, payload = first_flags | flags & END_HEADERS, start + payload
        block = frames.HEADERS, flags, stream_id, payload
        self._partial_block = None if flags & END_HEADERS else block
        return block if flags & END_HEADERS else None
