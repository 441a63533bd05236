"""Detach mounts, and isolate a thread's working directory and mounts."""

from __future__ import annotations

import errno
from pathlib import Path

from process import linux


def detach(target: str | Path) -> None:
    """Detach a mount, if there is one; the kernel ends it with its last user."""
    try:
        linux.umount2(target, linux.MNT_DETACH)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.ENOENT}:
            raise


def own_working_directory() -> None:
    """Give the calling thread a working directory apart from the process's other threads."""
    linux.unshare(linux.CLONE_FS)


def own_mounts() -> None:
    """Give the calling thread a copy of the host's mounts; its own mounts end with the thread."""
    linux.unshare(linux.CLONE_NEWNS)
    linux.mount(None, "/", None, linux.MS_REC | linux.MS_PRIVATE, None)
