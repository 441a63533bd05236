"""Emulate Docker's overlay2 paths to a container's writable layer, for cAdvisor and similar tools.

cAdvisor ignores a container unless it can read `image/overlay2/layerdb/mounts/<id>/mount-id`, and
measures `overlay2/<mount id>/diff`. Both parent directories are symbolic links to `roots`, the
directory in which Skep stores each container's rootfs, so the paths exist as long as the rootfs
does. The links are relative, because cAdvisor sees the data root below `/rootfs`.

cAdvisor does not follow `diff` if it is a symlink. So in a new rootfs, `diff` is the real writable
layer, and `upper`, the name that releases up to 0.2.0 use, is a symlink to it. In a rootfs that
such a release created, `diff` is a symlink to `upper` instead.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def create_overlay2_symlinks(roots: Path) -> None:
    """Create Docker's directories in the data root, as symlinks to `roots`, if they are missing."""
    (roots.parent / "image").mkdir(mode=0o700, exist_ok=True)
    layerdb = roots.parent / "image/overlay2/layerdb"
    layerdb.mkdir(parents=True, exist_ok=True)
    with suppress(FileExistsError):
        (layerdb / "mounts").symlink_to(f"../../../{roots.name}")
    with suppress(FileExistsError):
        (roots.parent / "overlay2").symlink_to(roots.name)


def adapt_new_rootfs(directory: Path, container_id: str) -> None:
    """Add `diff` and `mount-id` to a rootfs that is still being staged."""
    (directory / "upper").rename(directory / "diff")
    (directory / "upper").symlink_to("diff")
    (directory / "mount-id").write_text(container_id)


def adapt_existing_rootfs(directory: Path) -> None:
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
