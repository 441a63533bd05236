"""Create a rootfs directory, and make it reachable through Docker's overlay2 layout."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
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


# Emulate Docker's overlay2 paths to a container's writable layer, for cAdvisor and similar tools.
#
# cAdvisor ignores a container unless it can read `image/overlay2/layerdb/mounts/<id>/mount-id`, and
# measures `overlay2/<mount id>/diff`. Both parent directories are symbolic links to `roots`, the
# directory in which Skep stores each container's rootfs, so the paths exist as long as the rootfs
# does. The links are relative, because cAdvisor sees the data root below `/rootfs`.
#
# cAdvisor does not follow `diff` if it is a symlink. So in a new rootfs, `diff` is the real
# writable layer, and `upper`, the name that releases up to 0.2.0 use, is a symlink to it. In a
# rootfs that such a release created, `diff` is a symlink to `upper` instead.


def create_overlay2_symlinks(roots: Path) -> None:
    """Create Docker's directories in the data root, as symlinks to `roots`, if they are missing."""
    (roots.parent / "image").mkdir(mode=0o700, exist_ok=True)
    layerdb = roots.parent / "image/overlay2/layerdb"
    layerdb.mkdir(parents=True, exist_ok=True)
    with suppress(FileExistsError):
        (layerdb / "mounts").symlink_to(f"../../../{roots.name}")
    with suppress(FileExistsError):
        (roots.parent / "overlay2").symlink_to(roots.name)


def add_overlay2_layout(directory: Path, container_id: str) -> None:
    """Add `diff` and `mount-id` to a rootfs that is still being staged."""
    (directory / "upper").rename(directory / "diff")
    (directory / "upper").symlink_to("diff")
    (directory / "mount-id").write_text(container_id)


def backfill_overlay2_layout(directory: Path) -> None:
    """Add `diff` and `mount-id` to an existing rootfs; it may be mounted, so nothing is renamed."""
    with suppress(FileExistsError):
        (directory / "diff").symlink_to("upper")
    mount_id = directory / "mount-id"  # not synced, so a power loss may have emptied it
    if not mount_id.is_file() or mount_id.read_bytes() != directory.name.encode():
        mount_id.write_text(directory.name)


def get_upper_dir(directory: str) -> str:
    """Return the real directory of the writable layer, not the symlink to it."""
    upper = f"{directory}/upper"
    return f"{directory}/diff" if os.path.islink(upper) else upper
