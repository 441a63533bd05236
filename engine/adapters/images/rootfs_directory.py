"""Create the directory of a rootfs: the overlay's upper, work and merged directories."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path


def stage_rootfs(
    directory: Path, links: Sequence[str], marker_files: Sequence[str], owner: tuple[int, int]
) -> None:
    """Create the directories of a rootfs, and record its lower layers.

    `links` are the layers' short names, top first. `marker_files`, such as `.dockerenv`, are
    created empty in the upper directory. `owner` is the host uid and gid of the container's root.
    """
    directory.mkdir(mode=0o700)
    allow_traversal(directory, owner)
    upper = directory / "upper"
    upper.mkdir(mode=0o755)
    os.chown(upper, *owner)
    for name in marker_files:
        _create_marker_file(upper / name, owner)
    (directory / "work").mkdir(mode=0o700)
    (directory / "merged").mkdir(mode=0o700)
    upper.chmod(0o755)
    (directory / "layers").write_text("\n".join(links))


def allow_traversal(directory: Path, owner: tuple[int, int]) -> None:
    """Let the root user of a user namespace traverse a directory, as the OCI runtime requires."""
    if owner != (0, 0):
        os.chown(directory, 0, owner[1])
        directory.chmod(0o710)


def _create_marker_file(path: Path, owner: tuple[int, int]) -> None:
    """Create an empty file that programs use to detect that they run in a container."""
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o755)
    try:
        os.fchmod(fd, 0o755)
        os.fchown(fd, *owner)
    finally:
        os.close(fd)
