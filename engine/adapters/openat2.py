"""Open a path inside a directory; no link, `..` or mount in it can lead outside."""

from __future__ import annotations

import os

from process import linux


def open_in_root(root: int, path: str, flags: int) -> int:
    """Open an existing path as a process chrooted to the directory `root` would.

    Errors:  OSError, ENOSYS on kernels before 5.6; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_IN_ROOT.
    """
    return _open(root, path, flags, linux.RESOLVE_IN_ROOT)


def open_beneath(root: int, path: str, flags: int) -> int:
    """Open an existing path below the directory `root`; absolute links lead outside as well.

    Errors:  OSError, EXDEV for a path that leads outside; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_BENEATH.
    """
    return _open(root, path, flags, linux.RESOLVE_BENEATH)


def open_no_symlinks(root: int, path: str, flags: int) -> int:
    """Open an existing path below the directory `root` that has no link in it.

    Errors:  OSError, ELOOP for a link; ValueError on a NUL in the path.
    Source:  openat2(2), RESOLVE_NO_SYMLINKS.
    """
    return _open(root, path, flags, linux.RESOLVE_BENEATH | linux.RESOLVE_NO_SYMLINKS)


def _open(root: int, path: str, flags: int, rule: int) -> int:
    return linux.openat2(root, path, flags | os.O_CLOEXEC, rule | linux.RESOLVE_NO_MAGICLINKS)
