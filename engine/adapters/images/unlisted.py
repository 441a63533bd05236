"""Fix the attributes of implicit directories, which a layer's tar uses but does not list.

overlayfs shows the attributes of the uppermost directory. So a directory that unpacking created
only for its content inherits them from the directory in the layers below. Layers are unpacked in
any order; this is done before the first container uses them.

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
_NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})
_IMPLICIT_DIRECTORY_MODE = 0o755
_CHUNK = 1 << 16


def has_inherited(layer: Path) -> bool:
    """Return whether a layer's unlisted directories already have their attributes."""
    try:
        return (layer / "unlisted").stat().st_size == 0
    except FileNotFoundError:
        return False


def inherit_attributes(layer: Path, below: Path | None, owner: tuple[int, int]) -> None:
    """Give unlisted directories the attributes that they have in the tree `below`, if any.

    `below` is a mount of all lower layers, which must be fixed first. `owner` is the owner of the
    directories that unpacking creates. An interrupted call can be repeated.
    Errors:  OSError.
    """
    names = layer / "unlisted"
    if below is not None:
        if not names.exists():
            temporary = layer / "unlisted.new"
            temporary.write_bytes(
                b"".join(name + b"\0" for name in _find_unlisted(layer / "diff", owner))
            )
            temporary.rename(names)
        tree, lower = (os.open(path, _DIRECTORY | os.O_CLOEXEC) for path in (layer / "diff", below))
        try:
            for name in _read_names(names):
                _inherit(tree, lower, os.fsdecode(name))
        finally:
            os.close(tree)
            os.close(lower)
    names.write_bytes(b"")


def _read_names(names: Path) -> Iterator[bytes]:
    """Yield the names incrementally: an untrusted image can have any number of them."""
    rest = b""
    with names.open("rb") as file:
        while chunk := file.read(_CHUNK):
            *complete, rest = (rest + chunk).split(b"\0")
            yield from complete


def _inherit(tree: int, lower: int, name: str) -> None:
    upper_fd = _open_directory(tree, name)
    if upper_fd is None:
        return
    try:
        # The name may lead through links of the layer itself.
        top, real_path = (os.readlink(f"/proc/self/fd/{fd}") for fd in (tree, upper_fd))
        lower_fd = _open_directory(lower, real_path.removeprefix(top))
        if lower_fd is not None:
            try:
                copy_metadata(lower_fd, upper_fd, os.fstat(lower_fd))
            finally:
                os.close(lower_fd)
    finally:
        os.close(upper_fd)


def _open_directory(root: int, name: str) -> int | None:
    try:
        return open_in_root(root, name, _DIRECTORY)
    except OSError as error:
        if error.errno in _NOT_FOUND_ERRNOS:
            return None
        raise


def _find_unlisted(tree: Path, owner: tuple[int, int]) -> Iterator[bytes]:
    """Yield the directories of a tree that were created only for their content.

    Listed directories have the modification time of the archive; in these it is still the time of
    their last entry, equal to that of the last status change.
    """
    top = os.fsencode(tree)
    pending = [top]
    while pending:
        for path, info in _subdirectories(pending.pop()):
            is_plain = stat.S_IMODE(info.st_mode) == _IMPLICIT_DIRECTORY_MODE and owner == (
                info.st_uid,
                info.st_gid,
            )
            if is_plain and info.st_mtime_ns == info.st_ctime_ns:
                yield path[len(top) + 1 :]
            pending.append(path)


def _subdirectories(path: bytes) -> list[tuple[bytes, os.stat_result]]:
    """Return a directory's subdirectories with their status; [] if its path is too long."""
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
