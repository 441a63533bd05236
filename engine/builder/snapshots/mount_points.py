"""Create the missing mount points of a RUN step without adding them to its layer.

If the runtime created them in the snapshot, they would end up in the layer. Instead, empty stubs
are created in a separate directory, which becomes the topmost lower directory of the overlay mount.
That directory also holds the stubs' parent directories, whose owner and mode are copied from the
rootfs, because overlayfs shows the attributes of the topmost directory.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Sequence
from pathlib import Path

from msgspec import Struct

from engine.adapters.openat2 import open_in_root
from engine.adapters.tree_copy import copy_metadata

_MAX_SYMLINKS = 40
_DIRECTORY_MODE = 0o755
_DIRECTORY_FLAGS = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


class MountStub(Struct, frozen=True):
    """A file or directory that must exist in the rootfs as a mount point, but not in the layer."""

    path: str
    is_file: bool = False


def create_mount_points(
    root: Path, stub_dir: Path, mount_points: Sequence[MountStub], owner: tuple[int, int]
) -> bool:
    """Create stubs in `stub_dir` for missing mount points; return whether any were needed.

    Errors:  OSError.
    """
    root_fd = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        for mount_point in mount_points:
            existing, missing = _resolve_path(root_fd, mount_point.path)
            if missing:
                stub_dir.mkdir(mode=_DIRECTORY_MODE, exist_ok=True)
                _create_stub(root_fd, stub_dir, existing, missing, mount_point, owner)
    finally:
        os.close(root_fd)
    return stub_dir.exists()


def _resolve_path(root_fd: int, path: str) -> tuple[list[str], list[str]]:
    """Resolve the symlinks in a path; return its existing components and its missing ones.

    If the path crosses a file or a symlink loop, report nothing as missing; the runtime rejects it.
    """
    existing: list[str] = []
    pending = path.split("/")[::-1]
    symlink_count = 0
    while pending:
        name = pending.pop()
        if name in {"", "."}:
            continue
        if name == "..":
            existing = existing[:-1]
            continue
        try:
            fd = open_in_root(root_fd, "/".join([*existing, name]), os.O_PATH | os.O_NOFOLLOW)
        except FileNotFoundError:
            return existing, [name, *(part for part in pending[::-1] if part not in {"", "."})]
        except OSError as error:
            if error.errno in {errno.ENOTDIR, errno.ENAMETOOLONG}:
                return existing, []
            raise
        try:
            if not stat.S_ISLNK(os.fstat(fd).st_mode):
                existing.append(name)
                continue
            target = os.readlink("", dir_fd=fd)
        finally:
            os.close(fd)
        symlink_count += 1
        if symlink_count > _MAX_SYMLINKS:
            return existing, []
        existing = [] if target.startswith("/") else existing
        pending += target.split("/")[::-1]
    return existing, []


def _create_stub(
    root_fd: int,
    stub_dir: Path,
    existing: Sequence[str],
    missing: Sequence[str],
    mount_point: MountStub,
    owner: tuple[int, int],
) -> None:
    if ".." in missing:
        return  # the path goes through a dangling symlink
    current = stub_dir
    for count, name in enumerate(existing, 1):
        current /= name
        if not current.exists():
            current.mkdir()
            _copy_attributes(root_fd, "/".join(existing[:count]), current)
    for name in missing[: len(missing) - mount_point.is_file]:
        current /= name
        if not current.exists():
            current.mkdir(mode=_DIRECTORY_MODE)
            current.chmod(_DIRECTORY_MODE)
            os.chown(current, *owner)
    if mount_point.is_file:
        fd = os.open(current / missing[-1], os.O_CREAT | os.O_CLOEXEC, 0o644)
        os.fchown(fd, *owner)
        os.close(fd)


def _copy_attributes(root_fd: int, path: str, directory: Path) -> None:
    source = open_in_root(root_fd, path, _DIRECTORY_FLAGS)
    target = os.open(directory, _DIRECTORY_FLAGS)
    try:
        copy_metadata(source, target, os.fstat(source))
    finally:
        os.close(source)
        os.close(target)
