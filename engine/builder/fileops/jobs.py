"""The hash and copy jobs of COPY and ADD, which run in a thread or in the worker process.

All arguments can be marshalled, and directories are passed as open file descriptors. A daemon of
the previous release may call `digest` and `copy` by name, so their names and parameter order must
not change.
"""

from __future__ import annotations

import os
import stat

from engine.builder.fileops.archives import ArchiveUnpacker, has_archive_header, open_archive
from engine.builder.fileops.content_hash import ContentHasher
from engine.builder.fileops.copy import Copier, SourceDirectory
from engine.builder.fileops.copy_attributes import CopyAttributes
from engine.builder.fileops.core.chmod import ChmodSpec
from engine.builder.fileops.hash_cache import HashCache
from engine.builder.fileops.layer_directory import LayerDirectory
from engine.builder.fileops.select_sources import DIRECTORY_FLAGS, open_source, select_sources
from engine.core.id_maps import IdMaps

TYPE_CHECKING = False  # importing typing would slow down the worker process
if TYPE_CHECKING:
    from collections.abc import Sequence

    # A part is the set of source paths that a COPY takes from one file tree:
    # (root fd, fds of the layers to hard-link files from, source paths, whether to unpack archives)
    OpenPart = tuple[int, Sequence[int], Sequence[str], bool]
    # (upper directory fd, lower directory fd or -1, scratch directory on the same file system)
    OpenLayer = tuple[int, int, str]

# A thread finishes this much work in the time it takes to start a worker process.
MAX_THREAD_ENTRIES = 2000
_MAX_THREAD_BYTES = 32 << 20


def digest(
    root: int,
    cache_file: str,
    paths: Sequence[str],
    exclude: Sequence[str],
    keeps_parents: bool,
    with_owners: bool,
    budget: int = -1,
) -> str:
    """Return the content hash of the selected paths; `cache_file` is "" for a mutable tree.

    Errors:  MissingPath, HashBudgetExceeded, InvalidArgument, OSError.
    """
    matches = select_sources(root, paths, exclude, keeps_parents=keeps_parents)
    cache = None
    if cache_file:
        cache = HashCache(os.readlink(f"/proc/self/fd/{root}"), cache_file)
    hasher = ContentHasher(root, cache, with_owners=with_owners, budget=budget)
    content_hash = hasher.digest(matches)
    if cache is not None:
        cache.save()
    return content_hash


def copy(
    layer: OpenLayer,
    parts: Sequence[OpenPart],
    destination: str,
    owner: tuple[int, int] | None,
    mode: str,
    exclude: Sequence[str],
    keeps_parents: bool,
    ids: str,
) -> None:
    """Copy the source paths of each part into a layer, unpacking archives for ADD.

    `ids` is the text form of the daemon's user namespace maps. `owner` is a host (uid, gid).
    Errors:  MissingPath, CopyConflict, InvalidArgument, OSError.
    """
    id_maps = IdMaps.from_text(ids)
    container_owner = id_maps.to_container(*owner) if id_maps and owner else owner
    upper, lower, _ = layer
    target = LayerDirectory.open_root(upper, lower)
    try:
        copier = Copier(target, CopyAttributes(owner, ChmodSpec(mode) if mode else None, id_maps))
        for root, layers, paths, should_unpack in parts:
            source = SourceDirectory(root, layers)
            for match in select_sources(root, paths, exclude, keeps_parents=keeps_parents):
                archive = open_archive(root, match.path) if should_unpack else None
                if archive is None:
                    copier.copy(source, match, destination)
                    continue
                try:
                    directory = copier.make_directory(destination, os.fstat(archive))
                    ArchiveUnpacker(*layer).unpack(archive, directory, container_owner, id_maps)
                finally:
                    os.close(archive)
    finally:
        target.close()


def make_directory(
    layer: OpenLayer, path: str, owner: tuple[int, int] | None, ids: IdMaps | None
) -> None:
    """Create a directory and its missing parents. Errors: CopyConflict, OSError."""
    upper, lower, _ = layer
    target = LayerDirectory.open_root(upper, lower)
    try:
        Copier(target, CopyAttributes(owner, None, ids)).make_directory(path, None)
    finally:
        target.close()


def needs_worker_process(
    parts: Sequence[OpenPart],
    exclude: Sequence[str],
    keeps_parents: bool,
    *,
    preserves_attributes: bool,
) -> bool:
    """Return whether a copy needs the worker process: many files, large files, or an archive.

    Files that keep their owner and mode are hard-linked, so their size does not count.
    """
    counter = _SizeCounter()
    for root, layers, paths, should_unpack in parts:
        counter.count_bytes = not (layers and preserves_attributes)
        for match in select_sources(root, paths, exclude, keeps_parents=keeps_parents):
            fd = open_source(root, match.path, os.O_PATH)
            try:
                stats = os.fstat(fd)
                fd_path = f"/proc/self/fd/{fd}"
                if stat.S_ISDIR(stats.st_mode):
                    counter.add_directory(os.open(fd_path, os.O_RDONLY | os.O_CLOEXEC))
                elif stat.S_ISREG(stats.st_mode):
                    counter.add_file(stats.st_size)
                    if should_unpack and _is_archive_path(fd_path):
                        return True
            finally:
                os.close(fd)
            if counter.is_large:
                return True
    return False


class _SizeCounter:
    """Counts entries, and bytes if `count_bytes` is set, until either exceeds its limit."""

    def __init__(self) -> None:
        self._entries = 0
        self._bytes = 0
        self.count_bytes = True

    @property
    def is_large(self) -> bool:
        return self._entries > MAX_THREAD_ENTRIES or self._bytes > _MAX_THREAD_BYTES

    def add_file(self, size: int) -> None:
        """Count a file."""
        self._entries += 1
        self._bytes += size if self.count_bytes else 0

    def add_directory(self, fd: int) -> None:
        """Count the contents of an open directory, and close it."""
        try:
            with os.scandir(fd) as items:
                for item in items:
                    if self.is_large:
                        return
                    if item.is_dir(follow_symlinks=False):
                        self.add_file(0)
                        self.add_directory(os.open(item.name, DIRECTORY_FLAGS, dir_fd=fd))
                    else:
                        self.add_file(item.stat(follow_symlinks=False).st_size)
        finally:
            os.close(fd)


def _is_archive_path(path: str) -> bool:
    fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return has_archive_header(fd)
    finally:
        os.close(fd)
