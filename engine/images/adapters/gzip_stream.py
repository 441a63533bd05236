"""Compress a file with gzip in parallel while it is streamed, as pigz does.

Threads deflate 1 MiB blocks, each with the preceding 32 KiB as its dictionary. The concatenated
blocks form a single ordinary gzip member, nearly as small as with serial compression. The output is
deterministic, and does not depend on the number of threads. zlib-ng compresses as well as zlib, in
half the time.

Source:  RFC 1951 (blocks), RFC 1952 (header and trailer).
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import struct
from collections import deque
from collections.abc import AsyncIterator, Callable
from pathlib import Path

from zlib_ng import zlib_ng

_BLOCK_BYTES = 1 << 20
_WINDOW_BYTES = 32 << 10
_LEVEL = 3
_NO_COMPRESSION = 0
_SAMPLE_BYTES = 16 << 10
_MAX_USEFUL_RATIO = 0.97
_MAX_PARALLEL = max(2, min(4, os.cpu_count() or 1))
_GZIP_HEADER = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"


class GzipStream:
    """A single-use gzip stream of a file.

    Once the stream has been read, `digest` and `size` describe the compressed data.
    """

    def __init__(self, path: Path, progress: Callable[[int], None]) -> None:
        self._path = path
        self._progress = progress
        self._hasher = hashlib.sha256()
        self.size = 0

    @property
    def digest(self) -> str:
        """`sha256:<hex>` of the bytes read so far."""
        return f"sha256:{self._hasher.hexdigest()}"

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the compressed data, and call `progress` with the number of input bytes read."""
        with await asyncio.to_thread(self._path.open, "rb", 0) as file:
            pending: deque[asyncio.Task[tuple[bytes, int]]] = deque()
            window, crc, total, consumed, is_eof = b"", 0, 0, 0, False
            yield await self._record_output(_GZIP_HEADER)
            try:
                while pending or not is_eof:
                    while not is_eof and len(pending) < _MAX_PARALLEL:
                        block, crc = await asyncio.to_thread(_read_block, file.fileno(), crc)
                        is_eof = len(block) < _BLOCK_BYTES
                        total += len(block)
                        work = asyncio.to_thread(_deflate, block, window, is_last=is_eof)
                        pending.append(asyncio.create_task(work))
                        window = block[-_WINDOW_BYTES:]
                    chunk, count = await pending.popleft()
                    consumed += count
                    yield await self._record_output(chunk)
                    self._progress(consumed)
            finally:
                for task in pending:
                    task.cancel()
            yield await self._record_output(struct.pack("<II", crc, total & 0xFFFFFFFF))

    async def _record_output(self, chunk: bytes) -> bytes:
        self.size += len(chunk)
        await asyncio.to_thread(self._hasher.update, chunk)
        return chunk


def _read_block(fd: int, crc: int) -> tuple[bytes, int]:
    """Return the next block and the updated CRC-32. Only the final block can be short."""
    parts: list[bytes] = []
    remaining = _BLOCK_BYTES
    while remaining and (part := os.read(fd, remaining)):
        parts.append(part)
        remaining -= len(part)
    block = b"".join(parts)
    return block, zlib_ng.crc32(block, crc)


def _deflate(block: bytes, window: bytes, *, is_last: bool) -> tuple[bytes, int]:
    """Return the deflated block, flushed to a byte boundary, and its uncompressed size."""
    level = _LEVEL if _is_compressible(block) else _NO_COMPRESSION
    if window:
        compressor = zlib_ng.compressobj(level, zlib_ng.DEFLATED, -zlib_ng.MAX_WBITS, zdict=window)
    else:
        compressor = zlib_ng.compressobj(level, zlib_ng.DEFLATED, -zlib_ng.MAX_WBITS)
    deflated = compressor.compress(block)
    deflated += compressor.flush(zlib_ng.Z_FINISH if is_last else zlib_ng.Z_SYNC_FLUSH)
    return deflated, len(block)


def _is_compressible(block: bytes) -> bool:
    """Estimate from three samples whether a block compresses; many image files do not."""
    if len(block) < 8 * _SAMPLE_BYTES:
        return True
    middle = len(block) // 2
    samples = (
        block[:_SAMPLE_BYTES] + block[middle : middle + _SAMPLE_BYTES] + block[-_SAMPLE_BYTES:]
    )
    return len(zlib_ng.compress(samples, 1)) < _MAX_USEFUL_RATIO * len(samples)
