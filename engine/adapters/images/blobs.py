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
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from pathlib import Path

from api.errors import Internal, InvalidArgument, NotFound
from api.references import DIGEST_HEX_LENGTHS, is_digest
from engine.adapters.images.archive_staging import FileStaging, stage_archive
from engine.adapters.images.byte_queue import read_in_thread
from engine.adapters.images.gzip_stream import GzipStream
from engine.adapters.unpacking.source import decompressed
from engine.adapters.unpacking.tar import TarError
from engine.core.errors import NoSpaceLeft
from engine.core.images.digest import algorithm_of, hex_of
from process.tasks import cancel, finish_in_thread

_CHUNK = 1 << 20
_CATCH_UP_S = 0.05
_ALGORITHMS = tuple(DIGEST_HEX_LENGTHS)


class FileBlobStore:
    """Fulfils `BlobStore` on files."""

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
        """Return where a blob is, or would be."""
        assert is_digest(digest), digest
        return self._blobs / algorithm_of(digest) / hex_of(digest)

    def has(self, digest: str) -> bool:
        """Return whether the whole blob is here."""
        return is_digest(digest) and self.path(digest).exists()

    def size(self, digest: str) -> int:
        """Return a blob's bytes. Errors: NotFound."""
        try:
            return self.path(digest).stat().st_size
        except FileNotFoundError as error:
            raise NotFound(f"blob {digest} not found") from error

    def read(self, digest: str) -> bytes:
        """Return a small blob. Errors: NotFound."""
        try:
            return self.path(digest).read_bytes()
        except FileNotFoundError as error:
            raise NotFound(f"blob {digest} not found") from error

    def head(self, digest: str, count: int) -> bytes:
        """Return a blob's first bytes. Errors: NotFound."""
        try:
            with self.path(digest).open("rb", 0) as file:
                return file.read(count)
        except FileNotFoundError as error:
            raise NotFound(f"blob {digest} not found") from error

    async def chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's content in pieces of 1 MiB."""
        try:
            file = await asyncio.to_thread(self.path(digest).open, "rb", 0)
        except FileNotFoundError as error:
            raise NotFound(f"blob {digest} not found") from error
        with file:
            while piece := await asyncio.to_thread(file.read, _CHUNK):
                yield piece

    async def plain_chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's uncompressed content in pieces of at most 1 MiB."""
        try:
            file = await asyncio.to_thread(self.path(digest).open, "rb", 0)
        except FileNotFoundError as error:
            raise NotFound(f"blob {digest} not found") from error
        with file:
            pieces = filter(None, decompressed(file.read))
            try:
                while piece := await finish_in_thread(lambda: next(pieces, b"")):
                    yield piece
            except TarError as error:
                raise Internal(f"blob {digest} is damaged: {error}") from error

    def compressed(self, digest: str, progress: Callable[[int], None]) -> GzipStream:
        """Return a blob as gzip makes it."""
        return GzipStream(self.path(digest), progress)

    async def ingest(
        self, chunks: AsyncIterator[bytes], digest: str | None = None, size: int | None = None
    ) -> tuple[str, int]:
        """Store a stream; return (digest, size)."""
        temporary = self._incoming / secrets.token_hex(8)
        hashed = hashlib.new(algorithm_of(digest))
        total = 0
        try:
            with await asyncio.to_thread(temporary.open, "xb", 0) as file:
                async for piece in _gathered(chunks):
                    total += len(piece)
                    if size is not None and total > size:
                        raise InvalidArgument(f"blob is larger than the {size} bytes it should be")
                    await finish_in_thread(_write, file.fileno(), hashed, piece)
            found = f"{algorithm_of(digest)}:{hashed.hexdigest()}"
            _verify(found, total, digest, size)
            await finish_in_thread(temporary.rename, self.path(found))
        except OSError as error:
            raise storage_error(error) from error
        finally:
            temporary.unlink(missing_ok=True)
        return found, total

    async def ingest_written(self, write: Callable[[int], Awaitable[None]]) -> tuple[str, int]:
        """Store what a function appends to the open file that it is given."""
        temporary = self._incoming / secrets.token_hex(8)
        try:
            with await asyncio.to_thread(temporary.open, "xb+", 0) as file:
                found, total = await _hash_growing(file.fileno(), write(file.fileno()))
            await finish_in_thread(temporary.rename, self.path(found))
        except OSError as error:
            raise storage_error(error) from error
        finally:
            temporary.unlink(missing_ok=True)
        return found, total

    async def ingest_plain(self, chunks: AsyncIterator[bytes]) -> tuple[str, int]:
        """Store a stream uncompressed, whatever it was compressed by; return (digest, size)."""
        temporary = self._incoming / secrets.token_hex(8)
        try:
            found, total = await read_in_thread(chunks, lambda read: _write_plain(temporary, read))
            await finish_in_thread(temporary.rename, self.path(found))
        except TarError as error:
            raise InvalidArgument(f"invalid archive: {error}") from error
        except OSError as error:
            raise storage_error(error) from error
        finally:
            temporary.unlink(missing_ok=True)
        return found, total

    async def delete(self, digest: str) -> None:
        """Delete a blob and its partial, if it exists.

        The blob is renamed before the first await, so that the caller's check that it is unused
        still holds; its space is freed in a thread.
        """
        aside = self._incoming / secrets.token_hex(8)
        with contextlib.suppress(FileNotFoundError):
            self.path(digest).rename(aside)
        await finish_in_thread(_unlink, [aside, self.partial(digest)[0]])

    def partial(self, digest: str) -> tuple[Path, int]:
        """Return where a blob's first bytes are gathered, and how many there are now."""
        path = self._partial / self.path(digest).name
        try:
            return path, path.stat().st_size
        except FileNotFoundError:
            return path, 0

    async def commit_partial(self, digest: str, size: int | None = None) -> int:
        """Make a whole partial the blob; return its size."""
        path, _ = self.partial(digest)
        try:
            found, total = await asyncio.to_thread(_hash_file, path, algorithm_of(digest))
            _verify(found, total, digest, size)
            await finish_in_thread(path.rename, self.path(digest))
        except OSError as error:
            raise storage_error(error) from error
        finally:
            path.unlink(missing_ok=True)
        return total

    async def stage(self, chunks: AsyncIterator[bytes]) -> FileStaging:
        """Take an image archive apart; see `archive_staging`."""
        directory = self._incoming / secrets.token_hex(8)
        return await stage_archive(chunks, directory, self._blobs)

    def digests(self) -> set[str]:
        """Return every whole blob."""
        return {
            f"{algorithm}:{name}"
            for algorithm in _ALGORITHMS
            for name in os.listdir(self._blobs / algorithm)
            if is_digest(f"{algorithm}:{name}")
        }

    async def sweep(self, keep: set[str]) -> None:
        """Delete partly written files, emptied blobs and all blobs but `keep`, at start."""
        await finish_in_thread(self._sweep, keep)

    def _sweep(self, keep: set[str]) -> None:
        _unlink(
            self.path(digest)
            for digest in self.digests()
            if digest not in keep or self._is_emptied(digest)
        )
        for left in (*self._incoming.iterdir(), *self._partial.iterdir()):
            if left.is_dir():
                _unlink(left.iterdir())
                left.rmdir()
            else:
                left.unlink(missing_ok=True)

    def _is_emptied(self, digest: str) -> bool:
        """Return whether a power cut took a blob's content; a load or pull then replaces it."""
        of_nothing = hashlib.new(algorithm_of(digest)).hexdigest()
        return self.size(digest) == 0 and hex_of(digest) != of_nothing


def storage_error(error: OSError) -> Internal:
    """Return the answer for a failure of the disk under the images."""
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        return NoSpaceLeft("the data root cannot take the image")
    return Internal(f"image storage: {error}")


async def _gathered(chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the stream in pieces of about 1 MiB, so that a thread is worth its wake-up."""
    pending: list[bytes] = []
    size = 0
    async for chunk in chunks:
        pending.append(chunk)
        size += len(chunk)
        if size >= _CHUNK:
            yield b"".join(pending)
            pending, size = [], 0
    if size:
        yield b"".join(pending)


def _write(fd: int, hashed: hashlib._Hash, piece: bytes) -> None:
    hashed.update(piece)
    view = memoryview(piece)
    while view:
        view = view[os.write(fd, view) :]


def _write_plain(path: Path, read: Callable[[int], bytes]) -> tuple[str, int]:
    hashed = hashlib.sha256()
    total = 0
    with path.open("xb", 0) as file:
        for piece in decompressed(read):
            _write(file.fileno(), hashed, piece)
            total += len(piece)
    return f"sha256:{hashed.hexdigest()}", total


async def _hash_growing(file: int, appending: Awaitable[None]) -> tuple[str, int]:
    """Return digest and size of a file, hashed on another processor while it is written."""
    algorithm = algorithm_of(None)
    hashed, total = hashlib.new(algorithm), 0

    def catch_up(offset: int) -> int:
        end = os.fstat(file).st_size
        while offset < end and (chunk := os.pread(file, min(_CHUNK, end - offset), offset)):
            hashed.update(chunk)
            offset += len(chunk)
        return offset

    writer = asyncio.ensure_future(appending)
    try:
        while not (await asyncio.wait([writer], timeout=_CATCH_UP_S))[0]:
            total = await finish_in_thread(catch_up, total)
        writer.result()
        total = await finish_in_thread(catch_up, total)
    finally:
        await cancel(writer)
    return f"{algorithm}:{hashed.hexdigest()}", total


def _hash_file(path: Path, algorithm: str) -> tuple[str, int]:
    with path.open("rb") as file:
        hashed = hashlib.file_digest(file, algorithm)
        return f"{algorithm}:{hashed.hexdigest()}", file.tell()


def _verify(found: str, total: int, digest: str | None, size: int | None) -> None:
    if size is not None and total != size:
        raise InvalidArgument(f"blob has {total} bytes and should have {size}")
    if digest is not None and found != digest:
        raise InvalidArgument(f"filesystem layer verification failed for digest {digest}")


def _unlink(paths: Iterable[Path]) -> None:
    for path in paths:
        path.unlink(missing_ok=True)
