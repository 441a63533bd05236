"""Unpack an image archive (`docker load`) into a staging directory while it is uploaded.

Each member is hashed and written to its own numbered file, so it can become a blob through a hard
link, without a copy. Member names are used only as dictionary keys, never as paths.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import posixpath
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from engine.adapters.unpacking import tar
from engine.adapters.unpacking.source import StreamSource, decompress_stream
from engine.adapters.unpacking.tar import TarEntry
from engine.images.adapters.byte_queue import read_in_thread
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, NotFound
from skep.process.tasks import finish_in_thread, run_to_completion
from skep.registry.core.digest import algorithm_of, hex_of, parse_blob_path_algorithm

if TYPE_CHECKING:
    from _hashlib import _HashObject

_MAX_MEMBERS = 20_000
_MAX_LINK_DEPTH = 8
# A tiny sparse member can declare any size, and its holes must be hashed, so limit their total.
_MAX_HOLES_BYTES = 32 << 30
_ZEROS = memoryview(bytes(64 << 10))


class _StagedFile(Struct, frozen=True):
    path: Path
    digest: str
    size: int


class DiskStagedArchive:
    """Implements `StagedArchive`: the members of one archive by their normalized names.

    `blobs` is the `blobs` directory of the OCI layout.
    """

    def __init__(self, directory: Path, blobs: Path) -> None:
        self._directory = directory
        self._blobs = blobs
        self._files: dict[str, _StagedFile] = {}
        self._links: dict[str, str] = {}
        self._holes_bytes = 0

    def names(self) -> set[str]:
        """Return the members' normalized names, such as `a/b`, without a leading slash."""
        return {*self._files, *self._links}

    def digest(self, name: str) -> str:
        """Return the digest of a member's content. Errors: NotFound."""
        return self._get_file(name).digest

    def size(self, name: str) -> int:
        """Return a member's size. Errors: NotFound."""
        return self._get_file(name).size

    def read(self, name: str, limit: int) -> bytes:
        """Return a member's content. Errors: NotFound; InvalidArgument if it exceeds `limit`."""
        file = self._get_file(name)
        if file.size > limit:
            raise InvalidArgument(f"{name} in the archive is larger than {limit} bytes")
        return file.path.read_bytes()

    async def commit(self, name: str) -> str:
        """Turn a member into a blob; return its digest. Errors: NotFound."""
        file = self._get_file(name)
        target = self._blobs / algorithm_of(file.digest) / hex_of(file.digest)
        await finish_in_thread(_link_blob, file.path, target)
        return file.digest

    async def discard(self) -> None:
        """Delete the members that were not committed."""
        await finish_in_thread(shutil.rmtree, self._directory, ignore_errors=True)

    def _get_file(self, name: str) -> _StagedFile:
        key = posixpath.normpath(name).lstrip("/")
        for _ in range(_MAX_LINK_DEPTH):
            target = self._links.get(key)
            if target is None:
                break
            key = target
        try:
            return self._files[key]
        except KeyError:
            raise NotFound(f"{name} is not in the archive") from None

    def extract(self, stream: StreamSource) -> None:
        """Read the whole archive. Blocks: call it in a thread. Errors: TarError, OSError."""
        self._directory.mkdir(mode=0o700)
        for count, entry in enumerate(tar.entries(stream)):
            if count > _MAX_MEMBERS:
                raise tar.TarError(f"the archive has more than {_MAX_MEMBERS} members")
            name = _normalize_name(entry.name)
            if entry.kind == tar.REGULAR:
                self._links.pop(name, None)
                self._files[name] = self._extract_file(
                    stream, entry, count, parse_blob_path_algorithm(name)
                )
            elif entry.kind == tar.SYMLINK:
                target = posixpath.join(
                    posixpath.dirname(name), entry.link.decode(errors="replace")
                )
                self._links[name] = posixpath.normpath(target).lstrip("/")
            elif entry.kind == tar.HARD_LINK:
                self._links[name] = _normalize_name(entry.link)
        stream.drain()

    def _extract_file(
        self, stream: StreamSource, entry: TarEntry, number: int, algorithm: str
    ) -> _StagedFile:
        """Write a member to its own file and hash it, preserving the holes of a sparse member."""
        path = self._directory / str(number)
        hasher = hashlib.new(algorithm)
        self._holes_bytes += entry.real_size - entry.size
        if self._holes_bytes > _MAX_HOLES_BYTES:
            raise tar.TarError(f"sparse members with more than {_MAX_HOLES_BYTES} bytes of holes")
        fd = os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY | os.O_CLOEXEC, 0o600)
        try:
            position = 0
            for offset, length in entry.regions or [(0, entry.size)]:
                _hash_zeros(hasher, offset - position)
                os.lseek(fd, offset, os.SEEK_SET)
                stream.copy_to(fd, length, hasher)
                position = offset + length
            _hash_zeros(hasher, entry.real_size - position)
            os.ftruncate(fd, entry.real_size)
        finally:
            os.close(fd)
        return _StagedFile(path, f"{algorithm}:{hasher.hexdigest()}", entry.real_size)


def _hash_zeros(hasher: _HashObject, count: int) -> None:
    while count > 0:
        hasher.update(_ZEROS[:count])
        count -= len(_ZEROS)


async def stage_archive(
    chunks: AsyncIterator[bytes], directory: Path, blobs: Path
) -> DiskStagedArchive:
    """Unpack a plain or compressed archive in a thread as it is received.

    Errors:  InvalidArgument for a malformed tar, Internal; the staged files are deleted.
    """
    staging = DiskStagedArchive(directory, blobs)
    try:
        await read_in_thread(
            chunks, lambda read: staging.extract(StreamSource(decompress_stream(read)))
        )
    except BaseException as error:
        await run_to_completion(staging.discard())
        if isinstance(error, tar.TarError):
            raise InvalidArgument(f"invalid image archive: {error}") from error
        if isinstance(error, OSError):
            raise _translate_disk_error(error) from error
        raise
    return staging


def _translate_disk_error(error: OSError) -> Internal:
    if error.errno in {errno.ENOSPC, errno.EDQUOT}:
        return NoSpaceLeft("cannot store the archive")
    return Internal(f"image storage: {error}")


def _normalize_name(name: bytes) -> str:
    return posixpath.normpath(name.decode(errors="replace")).lstrip("/")


def _link_blob(source: Path, target: Path) -> None:
    with contextlib.suppress(FileNotFoundError):
        if target.stat().st_size != source.stat().st_size:  # truncated by a power loss
            target.unlink()
    with contextlib.suppress(FileExistsError):
        os.link(source, target)
