"""Attributes of directories that a layer does not list, but has content in.

overlayfs shows the attributes of the uppermost directory. So a directory that unpacking created
only for its content gets those of the directory in the layers below. Layers are unpacked in any
order; this is done before the first container uses them.

<layer>/unlisted   the directories' names, each ended by a NUL; empty once their attributes are
                   set, missing in layers that the first release unpacked
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from engine.adapters.openat2 import open_in_root
from engine.adapters.tree_copy import copy_metadata

_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY
_ABSENT = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})
_MODE = 0o755
_CHUNK = 1 << 16


def is_settled(layer: Path) -> bool:
    """Return whether nothing is left to do for a layer."""
    try:
        return (layer / "unlisted").stat().st_size == 0
    except FileNotFoundError:
        return False


def settle(layer: Path, below: Path | None, owner: tuple[int, int]) -> None:
    """Give unlisted directories the attributes that they have in the tree `below`, if any.

    That is a mount of all lower layers, settled before. `owner` is whose the directories are that
    unpacking makes. Killed midway, it can be done again.
    Errors:  OSError.
    """
    names = layer / "unlisted"
    if below is not None:
        if not names.exists():
            found = layer / "unlisted.new"
            found.write_bytes(b"".join(name + b"\0" for name in _found(layer / "diff", owner)))
            found.rename(names)
        tree, lower = (os.open(path, _DIRECTORY | os.O_CLOEXEC) for path in (layer / "diff", below))
        try:
            for name in _read(names):
                _inherit(tree, lower, os.fsdecode(name))
        finally:
            os.close(tree)
            os.close(lower)
    names.write_bytes(b"")


def _read(names: Path) -> Iterator[bytes]:
    """Yield the names bit by bit: an image of someone else decides how many there are."""
    rest = b""
    with names.open("rb") as file:
        while chunk := file.read(_CHUNK):
            *whole, rest = (rest + chunk).split(b"\0")
            yield from whole


def _inherit(tree: int, lower: int, name: str) -> None:
    opened = _opened(tree, name)
    if opened is None:
        return
    try:
        # The name may lead through links of the layer itself.
        top, place = (os.readlink(f"/proc/self/fd/{fd}") for fd in (tree, opened))
        under = _opened(lower, place.removeprefix(top))
        if under is not None:
            try:
                copy_metadata(under, opened, os.fstat(under))
            finally:
                os.close(under)
    finally:
        os.close(opened)


def _opened(root: int, name: str) -> int | None:
    try:
        return open_in_root(root, name, _DIRECTORY)
    except OSError as error:
        if error.errno in _ABSENT:
            return None
        raise


def _found(tree: Path, owner: tuple[int, int]) -> Iterator[bytes]:
    """Yield the directories of a tree that were created only for their content.

    Listed directories have the modification time of the archive; in these it is still the time of
    their last entry, equal to that of the last status change.
    """
    top = os.fsencode(tree)
    pending = [top]
    while pending:
        for path, found in _directories(pending.pop()):
            is_plain = stat.S_IMODE(found.st_mode) == _MODE and owner == (
                found.st_uid,
                found.st_gid,
            )
            if is_plain and found.st_mtime_ns == found.st_ctime_ns:
                yield path[len(top) + 1 :]
            pending.append(path)


def _directories(path: bytes) -> list[tuple[bytes, os.stat_result]]:
    """Return what a directory has of its kind; nothing where its path is too long to open."""
    try:
        with os.scandir(path) as items:
            return [
                (item.path, item.stat(follow_symlinks=False))
                for item in items
                if item.is_dir(follow_symlinks=False)
            ]
    except OSError as error:
        if error.errno == errno.ENAMETOOLONG:
            return []
        raise
