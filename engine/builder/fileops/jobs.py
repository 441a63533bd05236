"""What is done with the files of a build, in plain words: by a thread, or by a process.

The arguments can be marshalled; descriptors are those of open directories.
"""

from __future__ import annotations

import os
import stat

from engine.builder.fileops.archives import Unpacker, looks_packed, open_archive
from engine.builder.fileops.content_hash import Digester
from engine.builder.fileops.copy import Copier, Look, Source
from engine.builder.fileops.core.chmod import ModeChange
from engine.builder.fileops.hash_cache import KnownFiles
from engine.builder.fileops.layer_directory import Place
from engine.builder.fileops.select_sources import DIRECTORY, find, open_pick
from engine.core.runtime.id_maps import IdMaps

TYPE_CHECKING = False  # the module typing costs a process milliseconds
if TYPE_CHECKING:
    from collections.abc import Sequence

    # An open tree, the layers that its files may be shared with, paths, whether to unpack archives.
    Part = tuple[int, Sequence[int], Sequence[str], bool]
    # `upper`, what is `below` or -1, an empty directory on the same file system.
    Layer = tuple[int, int, str]

# What a thread has done before a process has started.
FEW_ENTRIES = 2000
_FEW_BYTES = 32 << 20


def digest(
    root: int,
    known_file: str,
    paths: Sequence[str],
    exclude: Sequence[str],
    keeps_parents: bool,
    with_owners: bool,
    budget: int = -1,
) -> str:
    """Return the digest of what paths select; `known_file` "" for a tree that may change.

    Errors:  MissingPath, TooMuch (more than `budget` to read), InvalidArgument, OSError.
    """
    picks = find(root, paths, exclude, keeps_parents=keeps_parents)
    known = None
    if known_file:
        known = KnownFiles(os.readlink(f"/proc/self/fd/{root}"), known_file)
    found = Digester(root, known, with_owners=with_owners, budget=budget).digest(picks)
    if known is not None:
        known.save()
    return found


def copy(
    layer: Layer,
    parts: Sequence[Part],
    destination: str,
    owner: tuple[int, int] | None,
    mode: str,
    exclude: Sequence[str],
    keeps_parents: bool,
    ids: str,
) -> None:
    """Copy parts into a layer; `ids` is the text of the maps of the daemon's user namespace.

    `owner` has the host's numbers.
    Errors:  MissingPath, Refused, InvalidArgument, OSError.
    """
    maps = IdMaps.from_text(ids)
    inside = maps.to_container(*owner) if maps and owner else owner
    top = Place.top(layer[0], layer[1])
    try:
        copier = Copier(top, Look(owner, ModeChange(mode) if mode else None, maps))
        for root, shared, paths, unpacks in parts:
            source = Source(root, shared)
            for pick in find(root, paths, exclude, keeps_parents=keeps_parents):
                archive = open_archive(root, pick.path) if unpacks else None
                if archive is None:
                    copier.copy(source, pick, destination)
                    continue
                try:
                    directory = copier.make(destination, os.fstat(archive))
                    Unpacker(*layer).unpack(archive, directory, inside, maps)
                finally:
                    os.close(archive)
    finally:
        top.close()


def make_directory(
    layer: Layer, path: str, owner: tuple[int, int] | None, ids: IdMaps | None
) -> None:
    """Make a directory and those above it, as far as they are missing. Errors: Refused, OSError."""
    top = Place.top(layer[0], layer[1])
    try:
        Copier(top, Look(owner, None, ids)).make(path, None)
    finally:
        top.close()


def is_large(
    parts: Sequence[Part], exclude: Sequence[str], keeps_parents: bool, *, keeps_looks: bool
) -> bool:
    """Tell whether a copy is work for a process: many files, large ones, or an archive.

    Files that keep their owners and modes may be shared; how large these are does not matter.
    """
    count = _Count()
    for root, shared, paths, unpacks in parts:
        count.has_sizes = not (shared and keeps_looks)
        for pick in find(root, paths, exclude, keeps_parents=keeps_parents):
            opened = open_pick(root, pick.path, os.O_PATH)
            try:
                found = os.fstat(opened)
                name = f"/proc/self/fd/{opened}"
                if stat.S_ISDIR(found.st_mode):
                    count.directory(os.open(name, os.O_RDONLY | os.O_CLOEXEC))
                elif stat.S_ISREG(found.st_mode):
                    count.file(found.st_size)
                    if unpacks and _looks_packed(name):
                        return True
            finally:
                os.close(opened)
            if count.is_large:
                return True
    return False


class _Count:
    """Counts files until there are many; their sizes count if `has_sizes`."""

    def __init__(self) -> None:
        self._entries = 0
        self._bytes = 0
        self.has_sizes = True

    @property
    def is_large(self) -> bool:
        return self._entries > FEW_ENTRIES or self._bytes > _FEW_BYTES

    def file(self, size: int) -> None:
        """Count a file."""
        self._entries += 1
        self._bytes += size if self.has_sizes else 0

    def directory(self, opened: int) -> None:
        """Count what is in an open directory, and close it."""
        try:
            with os.scandir(opened) as items:
                for item in items:
                    if self.is_large:
                        return
                    if item.is_dir(follow_symlinks=False):
                        self.file(0)
                        self.directory(os.open(item.name, DIRECTORY, dir_fd=opened))
                    else:
                        self.file(item.stat(follow_symlinks=False).st_size)
        finally:
            os.close(opened)


def _looks_packed(name: str) -> bool:
    opened = os.open(name, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return looks_packed(opened)
    finally:
        os.close(opened)
