"""Detach mounts, and isolate a thread's working directory and mounts."""

from __future__ import annotations

import errno
from pathlib import Path

from process import linux


def detach(target: str | Path) -> None:
    """Lazily unmount a path, if it is mounted; the kernel releases it after its last user."""
    try:
        linux.umount2(target, linux.MNT_DETACH)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.ENOENT}:
            raise


def unshare_working_directory() -> None:
    """Give the calling thread a working directory apart from the process's other threads."""
    linux.unshare(linux.CLONE_FS)


def unshare_mounts() -> None:
    """Move the calling thread to a private mount namespace, which is destroyed with it."""
    linux.unshare(linux.CLONE_NEWNS)
    linux.mount(None, "/", None, linux.MS_REC | linux.MS_PRIVATE, None)
