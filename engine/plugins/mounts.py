"""Share and release a plugin's mounts. These functions block, and raise OSError."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path

from engine.adapters.mounts import detach
from engine.adapters.volume_mount import list_mount_points
from skep.process import linux


def make_shared(directory: Path) -> None:
    """Make a directory a shared mount, so that the host sees the plugin's mounts in it."""
    directory.mkdir(mode=0o755, exist_ok=True)
    if directory.resolve() not in list_mount_points(directory.resolve()):
        linux.mount(str(directory), directory, None, linux.MS_BIND, None)
        # Leave the parent's peer group, or each mount would also appear beneath this one.
        linux.mount(None, directory, None, linux.MS_PRIVATE, None)
    linux.mount(None, directory, None, linux.MS_SHARED, None)


def detach_dead_mounts(directory: Path) -> None:
    """Detach a crashed plugin's dead FUSE mounts, which would block remounting after a restart."""
    for path in list_mount_points(directory.resolve(), "fuse"):
        try:
            os.statvfs(path)
        except OSError as error:
            if error.errno in {errno.ENOTCONN, errno.ECONNABORTED}:
                detach(path)


def unmount_tree(directory: Path) -> None:
    """Detach all mounts in a directory; fail if one remains."""
    while mounts := list_mount_points(directory.resolve()):
        # Detaching the outermost mount detaches its submounts, avoiding lookups in dead mounts.
        outermost = min(mounts)
        with suppress(OSError):  # the unmount must not propagate to the source of a bind
            linux.mount(None, outermost, None, linux.MS_REC | linux.MS_PRIVATE, None)
        detach(outermost)
        if len(list_mount_points(directory.resolve())) >= len(mounts):
            raise OSError(errno.EBUSY, "cannot unmount", str(outermost))
