"""The extended attributes that count as file content: they are copied into images, and hashed."""

from __future__ import annotations

import errno
import os
from contextlib import suppress

CAPABILITY_XATTR = "security.capability"
_EXCLUDED_PREFIXES = ("security.", "system.", "trusted.overlay.", "user.overlay.")
_UNSUPPORTED_ERRNOS = frozenset({errno.ENOTSUP, errno.EPERM, errno.ENODATA})


def read_xattrs(fd: int) -> dict[str, bytes]:
    """Return the attributes of an open file or directory, in order. Errors: OSError."""
    try:
        names = os.listxattr(fd)
    except OSError as error:
        if error.errno in _UNSUPPORTED_ERRNOS:
            return {}
        raise
    return {
        name: os.getxattr(fd, name)
        for name in sorted(names)
        if name == CAPABILITY_XATTR or not name.startswith(_EXCLUDED_PREFIXES)
    }


def set_xattr(fd: int, name: str, value: bytes) -> None:
    """Set an attribute, if the file system supports it. Errors: OSError."""
    try:
        os.setxattr(fd, name, value)
    except OSError as error:
        if error.errno not in _UNSUPPORTED_ERRNOS:
            raise


def remove_xattrs(root: str) -> None:
    """Remove all attributes below a directory, except capabilities and the host's SELinux labels.

    Archives may carry host-specific xattrs, such as a download's origin, which do not belong in an
    image.
    """
    pending = [root]
    while pending:
        with suppress(OSError), os.scandir(pending.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
                _remove_from_path(entry.path)


def _remove_from_path(path: str) -> None:
    with suppress(OSError):
        for name in os.listxattr(path, follow_symlinks=False):
            if name not in {CAPABILITY_XATTR, "security.selinux"}:
                os.removexattr(path, name, follow_symlinks=False)
