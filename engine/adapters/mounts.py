"""Mount a private tmpfs, detach mounts, and isolate a thread's working directory and mounts."""

from __future__ import annotations

import errno
from pathlib import Path

from skep.process import linux


def mount_private_tmpfs(directory: Path, size_bytes: int = 0) -> None:
    """Mount a tmpfs for root only, with `noswap` if the kernel supports it (Linux 6.4 and later).

    size_bytes: 0 for the kernel's default.
    """
    flags = linux.MS_NOSUID | linux.MS_NODEV
    options = f"mode=0700,size={size_bytes}" if size_bytes else "mode=0700"
    try:
        linux.mount("tmpfs", directory, "tmpfs", flags, f"{options},noswap")
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        linux.mount("tmpfs", directory, "tmpfs", flags, options)


def detach(target: str | Path) -> None:
    """Lazily unmount a path (MNT_DETACH); does nothing if it is not mounted."""
    try:
        linux.umount2(target, linux.MNT_DETACH)
    except OSError as error:
        if error.errno not in {errno.EINVAL, errno.ENOENT}:
            raise


def unshare_working_directory() -> None:
    """Give the calling thread its own working directory (CLONE_FS)."""
    linux.unshare(linux.CLONE_FS)


def unshare_mounts() -> None:
    """Move the calling thread to a private mount namespace, which ends when the thread exits."""
    linux.unshare(linux.CLONE_NEWNS)
    linux.mount(None, "/", None, linux.MS_REC | linux.MS_PRIVATE, None)
