"""Byte sources for the tar parser: a memory-mapped file, or a possibly compressed stream."""

from __future__ import annotations

import importlib
import mmap
import os
import sys
import zlib

from engine.adapters.unpacking.tar import TarError

TYPE_CHECKING = False  # importing `typing` would slow down the worker's startup
if TYPE_CHECKING:
    from _hashlib import _HashObject
    from collections.abc import Callable, Iterator
    from typing import Any

CHUNK_BYTES = 1 << 20
MAGIC_BYTES = 6  # the longest magic number that `detect_compression` checks
_MAX_WINDOW_BYTES = 128 << 20
_UNEXPECTED_EOF = "unexpected end of the tar"


class MappedFileSource:
    """An uncompressed tar file, memory-mapped so that its bytes are copied only once.

    copy_file_range is slower, because it waits for the disk if the blob was just written: 100 MB
    takes 2 s instead of 0.1 s (ext4, Linux 6.18).
    """

    def __init__(self, fd: int) -> None:
        self._fd = fd
        self._map = mmap.mmap(fd, 0, prot=mmap.PROT_READ)
        self._view = memoryview(self._map)
        self._size = len(self._view)
        self._position = 0

    def read(self, count: int) -> bytes:
        """Return exactly `count` bytes."""
        if count > self._size - self._position:
            raise TarError(_UNEXPECTED_EOF)
        return self.read_some(count)

    def read_some(self, count: int) -> bytes:
        """Return `count` bytes, or fewer at the end."""
        data = self._map[self._position : self._position + count]
        self._position += len(data)
        return data

    def skip(self, count: int) -> None:
        """Skip `count` bytes."""
        if count > self._size - self._position:
            raise TarError(_UNEXPECTED_EOF)
        self._position += count

    def tell(self) -> int:
        """Return the position in the tar."""
        return self._position

    def copy_to(self, fd: int, count: int) -> None:
        """Write exactly `count` bytes to a file, at its position."""
        if count > self._size - self._position:
            raise TarError(_UNEXPECTED_EOF)
        end = self._position + count
        while self._position < end:
            self._position += os.write(
                fd, self._view[self._position : min(end, self._position + CHUNK_BYTES)]
            )

    def drain(self) -> None:
        """Skip to the end of the file."""
        self._position = self._size


class StreamSource:
    """A tar stream that is read in chunks. If `digest` is given, it hashes every byte.

    A chunk is not used once the next chunk is requested, so the chunks may share one buffer.
    """

    def __init__(
        self, chunks: Iterator[bytes | memoryview], digest: _HashObject | None = None
    ) -> None:
        self._chunks = chunks
        self._hash = digest
        self._chunk = memoryview(b"")
        self._position = 0

    def read(self, count: int) -> bytes:
        """Return exactly `count` bytes."""
        data = self.read_some(count)
        if len(data) < count:
            raise TarError(_UNEXPECTED_EOF)
        return data

    def read_some(self, count: int) -> bytes:
        """Return `count` bytes, or fewer at the end."""
        if len(self._chunk) >= count:
            return self._take(count).tobytes()
        return b"".join(map(bytes, self._take_slices(count)))

    def skip(self, count: int) -> None:
        """Skip `count` bytes."""
        if sum(len(view) for view in self._take_slices(count)) < count:
            raise TarError(_UNEXPECTED_EOF)

    def tell(self) -> int:
        """Return the position in the tar."""
        return self._position

    def copy_to(self, fd: int, count: int, digest: _HashObject | None = None) -> None:
        """Write exactly `count` bytes to a file, and update `digest` with them."""
        remaining = count
        for view in self._take_slices(count):
            remaining -= len(view)
            if digest is not None:
                digest.update(view)
            while view:
                view = view[os.write(fd, view) :]  # noqa: PLW2901 the rest of a short write
        if remaining:
            raise TarError(_UNEXPECTED_EOF)

    def drain(self) -> None:
        """Read to EOF, so that the hash covers the whole stream."""
        self._chunk = memoryview(b"")
        while self._fill():
            self._chunk = memoryview(b"")

    def _take_slices(self, count: int) -> Iterator[memoryview]:
        while count and (self._chunk or self._fill()):
            view = self._take(min(count, len(self._chunk)))
            count -= len(view)
            yield view

    def _take(self, count: int) -> memoryview:
        view = self._chunk[:count]
        self._chunk = self._chunk[count:]
        self._position += count
        return view

    def _fill(self) -> bool:
        for chunk in self._chunks:
            if chunk:
                if self._hash is not None:
                    self._hash.update(chunk)
                self._chunk = memoryview(chunk)
                return True
        return False


def read_in_place(fd: int) -> Iterator[memoryview]:
    """Yield a descriptor's data. Each chunk overwrites the previous one.

    A new buffer for each read would cost more in page faults than the read itself.
    """
    buffer = memoryview(bytearray(CHUNK_BYTES))
    while count := os.readv(fd, [buffer]):
        yield buffer[:count]


def detect_compression(head: bytes) -> str:
    """Detect a stream's compression from its magic number: gzip, zstd, bzip2, xz or ""."""
    if head.startswith(b"\x1f\x8b\x08"):
        return "gzip"
    # A zstd stream starts with a regular frame or a skippable frame.
    if head.startswith(b"\x28\xb5\x2f\xfd") or (
        head[1:4] == b"\x2a\x4d\x18" and head[0] & 0xF0 == 0x50
    ):
        return "zstd"
    if head.startswith(b"BZh"):
        return "bzip2"
    return "xz" if head.startswith(b"\xfd7zXZ\0") else ""


def load_decompressor(compression: str, zstd_path: str) -> None:
    """Import the decompressor's module, which must happen before the process calls chroot(2)."""
    modules = {"gzip": "zlib", "bzip2": "bz2", "xz": "lzma", "zstd": "zstandard"}
    if compression == "zstd" and zstd_path:
        sys.path.append(zstd_path)
    if compression:
        importlib.import_module(modules[compression])


def decompress_stream(read: Callable[[int], bytes], zstd_path: str = "") -> Iterator[bytes]:
    """Yield a stream's uncompressed chunks, at most 1 MiB each; `read` returns b"" at the end.

    `zstd_path` is the directory of the zstandard package, if sys.path lacks it.
    Errors:  TarError if the compressed data is corrupt.
    """
    head = b""
    while len(head) < MAGIC_BYTES and (more := read(CHUNK_BYTES)):
        head += more
    compression = detect_compression(head)
    if compression == "":
        yield head
        while chunk := read(CHUNK_BYTES):
            yield chunk
    elif compression == "zstd":
        yield from _decompress_zstd(head, read, zstd_path)
    else:
        yield from _decompress_members(head, read, compression)


def _decompress_members(
    head: bytes, read: Callable[[int], bytes], compression: str
) -> Iterator[bytes]:
    """Decompress concatenated gzip, bzip2 or xz streams, ignoring zero padding."""
    data = head
    while data:
        decompressor = _new_decompressor(compression)
        while not decompressor.eof:
            out = _decompress_chunk(decompressor, data, compression)
            if out:
                yield out
            data = getattr(decompressor, "unconsumed_tail", b"")
            if not data and not decompressor.eof and getattr(decompressor, "needs_input", True):
                data = read(CHUNK_BYTES)
                if not data and not out:
                    raise TarError(f"unexpected end of the {compression} data")
        data = decompressor.unused_data.lstrip(b"\0")
        while not data and (more := read(CHUNK_BYTES)):
            data = more.lstrip(b"\0")


def _decompress_chunk(decompressor: Any, data: bytes, compression: str) -> bytes:
    """Decompress a chunk, and convert the errors of zlib, bz2 and lzma to TarError."""
    try:
        return bytes(decompressor.decompress(data, CHUNK_BYTES))
    except (zlib.error, OSError, EOFError) as error:
        raise TarError(f"damaged {compression} data: {error}") from error
    except Exception as error:
        if type(error).__name__ != "LZMAError":
            raise
        raise TarError(f"damaged {compression} data: {error}") from error


def _new_decompressor(compression: str) -> Any:
    if compression == "gzip":
        return zlib.decompressobj(16 + zlib.MAX_WBITS)  # 16 selects the gzip format
    if compression == "bzip2":
        import bz2  # noqa: PLC0415 rare, and slow to import

        return bz2.BZ2Decompressor()
    import lzma  # noqa: PLC0415 rare, and slow to import

    return lzma.LZMADecompressor(memlimit=2 * _MAX_WINDOW_BYTES)


class _PrefixedReader:
    """A file-like object that replays `head` before it reads from the underlying stream."""

    def __init__(self, head: bytes, read: Callable[[int], bytes]) -> None:
        self._head = head
        self._read = read

    def read(self, count: int = -1) -> bytes:
        """Return the next chunk, or b"" at EOF."""
        if self._head:
            head, self._head = self._head, b""
            return head
        return self._read(count if count > 0 else CHUNK_BYTES)


def _decompress_zstd(head: bytes, read: Callable[[int], bytes], path: str) -> Iterator[bytes]:
    if path and path not in sys.path:
        sys.path.append(path)
    import zstandard  # noqa: PLC0415 imported only for zstd layers

    decompressor = zstandard.ZstdDecompressor(max_window_size=_MAX_WINDOW_BYTES)
    reader = decompressor.stream_reader(_PrefixedReader(head, read), read_across_frames=True)
    try:
        while chunk := reader.read(CHUNK_BYTES):
            yield chunk
    except zstandard.ZstdError as error:
        raise TarError(f"damaged zstd data: {error}") from error
