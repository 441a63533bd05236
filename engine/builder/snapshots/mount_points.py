"""Create missing mount points outside of the tree.

The runtime would create missing mount points in the tree, and they would stay in the layer. So they
are created in a separate directory, which is mounted between the layers and the writable tree. It
also has their parents, with the attributes of the tree's, since overlayfs shows the uppermost.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from engine.adapters.openat2 import open_in_root
from engine.adapters.tree_copy import copy_metadata

_LINKS = 40
_MODE = 0o755
_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC


@dataclass(frozen=True, slots=True)
class MountPoint:
    """A path in a tree that will be a mount point."""

    path: str
    is_file: bool = False


def create_mount_points(
    root: Path, places: Path, wanted: Sequence[MountPoint], owner: tuple[int, int]
) -> bool:
    """Create the mount points that the mounted tree lacks in `places`; return whether any was made.

    Errors:  OSError.
    """
    tree = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        for place in wanted:
            present, missing = _resolved(tree, place.path)
            if missing:
                places.mkdir(mode=_MODE, exist_ok=True)
                _make(tree, places, present, missing, place, owner)
    finally:
        os.close(tree)
    return places.exists()


def _resolved(tree: int, path: str) -> tuple[list[str], list[str]]:
    """Resolve the links of a path: return the names that exist, and the rest.

    The runtime refuses paths through a file or with circular links.
    """
    present: list[str] = []
    waiting = path.split("/")[::-1]
    links = 0
    while waiting:
        name = waiting.pop()
        if name in {"", "."}:
            continue
        if name == "..":
            present = present[:-1]
            continue
        try:
            found = open_in_root(tree, "/".join([*present, name]), os.O_PATH | os.O_NOFOLLOW)
        except FileNotFoundError:
            return present, [name, *(each for each in waiting[::-1] if each not in {"", "."})]
        except OSError as error:
            if error.errno in {errno.ENOTDIR, errno.ENAMETOOLONG}:
                return present, []
            raise
        try:
            if not stat.S_ISLNK(os.fstat(found).st_mode):
                present.append(name)
                continue
            target = os.readlink("", dir_fd=found)
        finally:
            os.close(found)
        links += 1
        if links > _LINKS:
            return present, []
        present = [] if target.startswith("/") else present
        waiting += target.split("/")[::-1]
    return present, []


def _make(
    tree: int,
    places: Path,
    present: Sequence[str],
    missing: Sequence[str],
    place: MountPoint,
    owner: tuple[int, int],
) -> None:
    if ".." in missing:
        return  # behind a dangling link
    below = places
    for count, name in enumerate(present, 1):
        below /= name
        if not below.exists():
            below.mkdir()
            _dress(tree, "/".join(present[:count]), below)
    for name in missing[: len(missing) - place.is_file]:
        below /= name
        if not below.exists():
            below.mkdir(mode=_MODE)
            below.chmod(_MODE)
            os.chown(below, *owner)
    if place.is_file:
        made = os.open(below / missing[-1], os.O_CREAT | os.O_CLOEXEC, 0o644)
        os.fchown(made, *owner)
        os.close(made)


def _dress(tree: int, path: str, made: Path) -> None:
    source = open_in_root(tree, path, _DIRECTORY)
    target = os.open(made, _DIRECTORY)
    try:
        copy_metadata(source, target, os.fstat(source))
    finally:
        os.close(source)
        os.close(target)
