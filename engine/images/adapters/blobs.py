"""Blobs in an OCI image layout: <data root>/images/{oci-layout,blobs/<algorithm>/<hex>}.

A blob is written under `incoming` and renamed when it is complete and its digest is known;
downloads that can be resumed are under `partial`.
Source:  OCI image spec, image-layout.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import hashlib
import os
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from io import FileIO
from pathlib import Path
from typing import TYPE_CHECKING

from engine.adapters.unpacking.source import decompress_stream
from engine.adapters.unpacking.tar import TarError
from engine.images.adapters import gzip_stream
from engine.images.adapters.archive_staging import DiskStagedArchive, stage_archive
from engine.images.adapters.byte_queue import read_in_thread
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, NotFound
from skep.api.references import DIGEST_HEX_LENGTHS, is_digest
from skep.process.tasks import cancel, finish_in_thread
from skep.registry.core.digest import algorithm_of, hex_of

if TYPE_CHECKING:
    from _hashlib import _HashObject

_CHUNK_BYTES = 1 << 20
_HASH_POLL_INTERVAL_S = 0.05
_ALGORITHMS = tuple(DIGEST_HEX_LENGTHS)


class FileBlobStore:
    """Implements `BlobStore` on files."""

    def __init__(self, data_root: Path) -> None:
        root = data_root / "images"
        self._blobs = root / "blobs"
        self._incoming = root / "incoming"
        self._partial = root / "partial"
        for directory in (root, self._blobs, self._incoming, self._partial):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        for algorithm in _ALGORITHMS:
            (self._blobs / algorithm).mkdir(mode=0o700, exist_ok=True)
        (root / "oci-layout").write_text('{"imageLayoutVersion":"1.0.0"}')

    def path(self, digest: str) -> Path:
        """Return the path of a blob, whether it exists or not."""
        assert is_digest(digest), digest
        return self._blobs / algorithm_of(digest) / hex_of(digest)

    def has(self, digest: str) -> bool:
        """Return whether the complete blob exists."""
        return is_digest(digest) and self.path(digest).exists()

    def size(self, digest: str) -> int:
        """Return a blob's size. Errors: NotFound."""
        with _translate_not_found(digest):
            return self.path(digest).stat().st_size

    def read(self, digest: str) -> bytes:
        """Read a blob into memory; use this only for small blobs. Errors: NotFound."""
        with _translate_not_found(digest):
            return self.path(digest).read_bytes()

    def head(self, digest: str, count: int) -> bytes:
        """Return a blob's first bytes. Errors: NotFound."""
        with _translate_not_found(digest), self.path(digest).open("rb", 0) as file:
            return file.read(count)

    def tail(self, digest: str, count: int) -> bytes:
        """Return a blob's last bytes. Errors: NotFound."""
        offset = max(0, self.size(digest) - count)
        with self.path(digest).open("rb", 0) as file:
            return os.pread(file.fileno(), count, offset)

    async def chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's content in chunks of 1 MiB."""
        with await self._open(digest) as file:
            while data := await asyncio.to_thread(file.read, _CHUNK_BYTES):
                yield data

    async def uncompressed_chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's uncompressed content in chunks of at most 1 MiB."""
        with await self._open(digest) as file:
            decompressed_chunks = filter(None, decompress_stream(file.read))
            try:
                while data := await finish_in_thread(lambda: next(decompressed_chunks, b"")):
                    yield data
            except TarError as error:
                raise Internal(f"blob {digest} is damaged: {error}") from error

    async def _open(self, digest: str) -> FileIO:
        with _translate_not_found(digest):
            return await asyncio.to_thread(FileIO, self.path(digest))

    def compressed(self, digest: str, progress: Callable[[int], None]) -> gzip_stream.GzipStream:
        """Return a gzip stream of a blob."""
        return gzip_stream.GzipStream(self.path(digest), progress)

    async def ingest(
        self, chunks: AsyncIterator[bytes], digest: str | None = None, size: int | None = None
    ) -> tuple[str, int]:
        """Store a stream; return (digest, size)."""
        hasher = hashlib.new(algorithm_of(digest))
        actual_size = 0
        with _discard_after(self._new_incoming_path()) as temporary:
            with await asyncio.to_thread(temporary.open, "xb", 0) as file:
                async for data in _coalesce(chunks):
                    actual_size += len(data)
                    if size is not None and actual_size > size:
                        raise InvalidArgument(f"blob is larger than the expected {size} bytes")
                    await finish_in_thread(_hash_and_write, file.fileno(), hasher, data)
            actual_digest = f"{algorithm_of(digest)}:{hasher.hexdigest()}"
            _verify(actual_digest, actual_size, digest, size)
            await finish_in_thread(temporary.rename, self.path(actual_digest))
        return actual_digest, actual_size

    async def ingest_from_writer(self, write: Callable[[int], Awaitable[None]]) -> tuple[str, int]:
        """Call `write` with the descriptor of a new file, and store that file as a blob.

        Returns the blob's digest and size.
        """
        with _discard_after(self._new_incoming_path()) as temporary:
            with await asyncio.to_thread(temporary.open, "xb+", 0) as file:
                actual_digest, actual_size = await _hash_while_writing(
                    file.fileno(), write(file.fileno())
                )
            await finish_in_thread(temporary.rename, self.path(actual_digest))
        return actual_digest, actual_size

    async def ingest_uncompressed(self, chunks: AsyncIterator[bytes]) -> tuple[str, int]:
        """Decompress a stream if necessary and store it; return (digest, size)."""
        with _discard_after(self._new_incoming_path()) as temporary:
            try:
                actual_digest, actual_size = await read_in_thread(
                    chunks, lambda read: _write_decompressed(temporary, read)
                )
            except TarError as error:
                raise InvalidArgument(f"invalid archive: {error}") from error
            await finish_in_thread(temporary.rename, self.path(actual_digest))
        return actual_digest, actual_size

    async def delete(self, digest: str) -> None:
        """Delete a blob and its partial download, if they exist.

        The blob is renamed before the first await, so that no other task can start using it after
        the caller has checked that it is unused. The file is then unlinked in a thread.
        """
        trash_path = self._new_incoming_path()
        with contextlib.suppress(FileNotFoundError):
            self.path(digest).rename(trash_path)
        await finish_in_thread(_unlink, [trash_path, self.partial(digest)[0]])

    def partial(self, digest: str, source: str = "") -> tuple[Path, int]:
        """Return the path and the current size of a partially downloaded blob.

        Each download `source` has its own partial file.
        """
        suffix = f".{hashlib.sha256(source.encode()).hexdigest()}" if source else ""
        path = self._partial / (self.path(digest).name + suffix)
        try:
            return path, path.stat().st_size
        except FileNotFoundError:
            return path, 0

    async def commit_partial(self, digest: str, size: int | None = None, source: str = "") -> int:
        """Turn a complete partial download into the blob; return its size."""
        path, _ = self.partial(digest, source)
        with _discard_after(path):
            actual_digest, actual_size = await asyncio.to_thread(
                _hash_file, path, algorithm_of(digest)
            )
            _verify(actual_digest, actual_size, digest, size)
            await finish_in_thread(path.rename, self.path(digest))
        return actual_size

    async def stage(self, chunks: AsyncIterator[bytes]) -> DiskStagedArchive:
        """Unpack an image archive; see `archive_staging`."""
        return await stage_archive(chunks, self._new_incoming_path(), self._blobs)

    def digests(self) -> set[str]:
        """Return the digests of all complete blobs."""
        return {
            f"{algorithm}:{name}"
            for algorithm in _ALGORITHMS
            for name in os.listdir(self._blobs / algorithm)
            if is_digest(f"{algorithm}:{name}")
        }

    async def sweep(self, keep: set[str]) -> None:
        """Delete partial files, truncated blobs and every blob not in `keep`. Called at startup."""
        await finish_in_thread(self._sweep, keep)

    def _new_incoming_path(self) -> Path:
        return self._incoming / secrets.token_hex(8)

    def _sweep(self, keep: set[str]) -> None:
        _unlink(
            self.path(digest)
            for digest in self.digests()
            if digest not in keep or self._is_truncated(digest)
        )
        for leftover in (*self._incoming.iterdir(), *self._partial.iterdir()):
            if leftover.is_dir():
                _unlink(leftover.iterdir())
                leftover.rmdir()
            else:
                leftover.unlink(missing_ok=True)

    def _is_truncated(self, digest: str) -> bool:
        """Return whether a power loss has left the blob empty, so it must be fetched again."""
        empty_hex = hashlib.new(algorithm_of(digest)).hexdigest()
        return self.size(digest) == 0 and hex_of(digest) != empty_hex


@contextlib.contextmanager
def _translate_not_found(digest: str) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        raise NotFound(f"blob {digest} not found") from error


@contextlib.contextmanager
def _discard_after(temporary: Path) -> Iterator[Path]:
    """Delete a temporary file after the block, unless it was renamed; translate disk errors."""
    try:
        yield temporary
    except OSError as error:
        raise storage_error(error) from error
    finally:
        temporary.unlink(missing_ok=True)


def storage_error(error: OSError) -> Internal:
    """Convert a disk error of the image storage to an API error."""
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        return NoSpaceLeft("the data root is too full to store the image")
    return Internal(f"image storage: {error}")


async def _coalesce(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Merge the stream into chunks of about 1 MiB, to amortize the cost of switching threads."""
    pending: list[bytes] = []
    size = 0
    async for chunk in chunks:
        pending.append(chunk)
        size += len(chunk)
        if size >= _CHUNK_BYTES:
            yield b"".join(pending)
            pending, size = [], 0
    if size:
        yield b"".join(pending)


def _hash_and_write(fd: int, hasher: _HashObject, data: bytes) -> None:
    hasher.update(data)
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]


def _write_decompressed(path: Path, read: Callable[[int], bytes]) -> tuple[str, int]:
    hasher = hashlib.sha256()
    actual_size = 0
    with path.open("xb", 0) as file:
        for data in decompress_stream(read):
            _hash_and_write(file.fileno(), hasher, data)
            actual_size += len(data)
    return f"sha256:{hasher.hexdigest()}", actual_size


async def _hash_while_writing(fd: int, write_task: Awaitable[None]) -> tuple[str, int]:
    """Hash a file in another thread while it is being written; return its digest and size."""
    algorithm = algorithm_of(None)
    hasher, hashed_bytes = hashlib.new(algorithm), 0

    def hash_new_data(offset: int) -> int:
        end = os.fstat(fd).st_size
        while offset < end and (chunk := os.pread(fd, min(_CHUNK_BYTES, end - offset), offset)):
            hasher.update(chunk)
            offset += len(chunk)
        return offset

    writer = asyncio.ensure_future(write_task)
    try:
        while not (await asyncio.wait([writer], timeout=_HASH_POLL_INTERVAL_S))[0]:
            hashed_bytes = await finish_in_thread(hash_new_data, hashed_bytes)
        writer.result()
        hashed_bytes = await finish_in_thread(hash_new_data, hashed_bytes)
    finally:
        await cancel(writer)
    return f"{algorithm}:{hasher.hexdigest()}", hashed_bytes


def _hash_file(path: Path, algorithm: str) -> tuple[str, int]:
    with path.open("rb") as file:
        hasher = hashlib.file_digest(file, algorithm)
        return f"{algorithm}:{hasher.hexdigest()}", file.tell()


def _verify(actual_digest: str, actual_size: int, digest: str | None, size: int | None) -> None:
    if size is not None and actual_size != size:
        raise InvalidArgument(f"blob has {actual_size} bytes and should have {size}")
    if digest is not None and actual_digest != digest:
        raise InvalidArgument(f"filesystem layer verification failed for digest {digest}")


def _unlink(paths: Iterable[Path]) -> None:
    for path in paths:
        path.unlink(missing_ok=True)
