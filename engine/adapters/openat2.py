"""Open paths with openat2(2), so that symlinks and `..` cannot escape from a directory."""

from __future__ import annotations

import os
import stat

from skep.process import linux


def open_in_root(root: int, path: str, flags: int) -> int:
    """Open an existing path as a process chrooted to the directory `root` would.

    Errors:  OSError, ENOSYS on kernels before 5.6; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_IN_ROOT.
    """
    return _open(root, path, flags, linux.RESOLVE_IN_ROOT)


def open_regular_file(root: int, path: str) -> int | None:
    """Open a file for reading, as `open_in_root` does; return None if it is not a regular file.

    Other files are never opened: an image or a context may hold a node for any of the host's
    devices, and opening a device such as a watchdog has side effects.
    """
    path_fd = open_in_root(root, path, os.O_PATH)
    try:
        if not stat.S_ISREG(os.fstat(path_fd).st_mode):
            return None
        return os.open(f"/proc/self/fd/{path_fd}", os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    finally:
        os.close(path_fd)


def open_beneath(root: int, path: str, flags: int) -> int:
    """Open an existing path below the directory `root`; absolute symlinks are rejected.

    Errors:  OSError, EXDEV if the path escapes from `root`; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_BENEATH.
    """
    return _open(root, path, flags, linux.RESOLVE_BENEATH)


def open_no_symlinks(root: int, path: str, flags: int) -> int:
    """Open an existing path below the directory `root`, rejecting any symlink in it.

    Errors:  OSError, ELOOP for a symlink; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_NO_SYMLINKS.
    """
    return _open(root, path, flags, linux.RESOLVE_BENEATH | linux.RESOLVE_NO_SYMLINKS)


def _open(root: int, path: str, flags: int, resolve_flags: int) -> int:
    return linux.openat2(
        root, path, flags | os.O_CLOEXEC, resolve_flags | linux.RESOLVE_NO_MAGICLINKS
    )
