"""Fix the attributes of implicit directories, which have no entry of their own in a layer's tar.

overlayfs shows the owner, mode and times of the uppermost directory. An implicit ("unlisted")
directory must therefore inherit them from the same directory in the lower layers. Layers are
unpacked in any order, so this is deferred until a layer is first mounted.

<layer>/unlisted   the NUL-terminated paths of these directories. The file is emptied once their
                   attributes are set, and is missing in layers unpacked by release 0.1.0.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from engine.adapters.openat2 import open_in_root
from engine.adapters.tree_copy import copy_metadata

_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY
_NOT_FOUND_ERRNOS = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG})
_IMPLICIT_DIRECTORY_MODE = 0o755
_CHUNK_BYTES = 1 << 16


def has_inherited_attributes(layer: Path) -> bool:
    """Return whether a layer's implicit directories have already inherited their attributes."""
    try:
        return (layer / "unlisted").stat().st_size == 0
    except FileNotFoundError:
        return False


def inherit_attributes(layer: Path, lower_root: Path | None, owner: tuple[int, int]) -> None:
    """Copy the attributes of a layer's implicit directories from the lower layers.

    `lower_root` is a mount of all lower layers, or None for a base layer. The lower layers must
    have been processed first. `owner` is the uid and gid with which implicit directories were
    created. An interrupted call can be repeated.

    Errors:  OSError.
    """
    list_file = layer / "unlisted"
    if lower_root is not None:
        if not list_file.exists():
            temporary = layer / "unlisted.new"
            temporary.write_bytes(
                b"".join(name + b"\0" for name in _find_unlisted(layer / "diff", owner))
            )
            temporary.rename(list_file)
        layer_fd, lower_root_fd = (
            os.open(path, _DIRECTORY_FLAGS | os.O_CLOEXEC) for path in (layer / "diff", lower_root)
        )
        try:
            for name in _read_names(list_file):
                _inherit(layer_fd, lower_root_fd, os.fsdecode(name))
        finally:
            os.close(layer_fd)
            os.close(lower_root_fd)
    list_file.write_bytes(b"")


def _read_names(list_file: Path) -> Iterator[bytes]:
    """Yield the file's paths one by one, since an untrusted image can make the list huge."""
    rest = b""
    with list_file.open("rb") as file:
        while chunk := file.read(_CHUNK_BYTES):
            *complete, rest = (rest + chunk).split(b"\0")
            yield from complete


def _inherit(layer_fd: int, lower_root_fd: int, name: str) -> None:
    upper_fd = _open_directory(layer_fd, name)
    if upper_fd is None:
        return
    try:
        # The path may contain symlinks within this layer, so resolve it first.
        layer_path, real_path = (os.readlink(f"/proc/self/fd/{fd}") for fd in (layer_fd, upper_fd))
        lower_fd = _open_directory(lower_root_fd, real_path.removeprefix(layer_path))
        if lower_fd is not None:
            try:
                copy_metadata(lower_fd, upper_fd, os.fstat(lower_fd))
            finally:
                os.close(lower_fd)
    finally:
        os.close(upper_fd)


def _open_directory(root_fd: int, name: str) -> int | None:
    try:
        return open_in_root(root_fd, name, _DIRECTORY_FLAGS)
    except OSError as error:
        if error.errno in _NOT_FOUND_ERRNOS:
            return None
        raise


def _find_unlisted(diff_dir: Path, owner: tuple[int, int]) -> Iterator[bytes]:
    """Detect the implicit directories of a layer that has no `unlisted` file.

    An explicit directory takes its mtime from the tar. In an implicit one, mtime and ctime were
    both set when its last entry was created, so they are equal.
    """
    top = os.fsencode(diff_dir)
    pending = [top]
    while pending:
        for path, info in _list_subdirectories(pending.pop()):
            has_default_mode = stat.S_IMODE(info.st_mode) == _IMPLICIT_DIRECTORY_MODE
            has_default_attributes = has_default_mode and owner == (info.st_uid, info.st_gid)
            if has_default_attributes and info.st_mtime_ns == info.st_ctime_ns:
                yield path[len(top) + 1 :]
            pending.append(path)


def _list_subdirectories(path: bytes) -> list[tuple[bytes, os.stat_result]]:
    """Return a directory's subdirectories with their lstat results; [] if the path is too long."""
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
