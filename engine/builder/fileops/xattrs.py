"""Extended attributes of files that are content: an image has them, and a build compares them."""

from __future__ import annotations

import errno
import os
from contextlib import suppress

CAPABILITY = "security.capability"
_FOREIGN = ("security.", "system.", "trusted.overlay.", "user.overlay.")
_UNSUPPORTED = frozenset({errno.ENOTSUP, errno.EPERM, errno.ENODATA})


def attributes(opened: int) -> dict[str, bytes]:
    """Return the attributes of an open file or directory, in order. Errors: OSError."""
    try:
        names = os.listxattr(opened)
    except OSError as error:
        if error.errno in _UNSUPPORTED:
            return {}
        raise
    return (
        {
            name: os.getxattr(opened, name)
            for name in sorted(names)
            if name == CAPABILITY or not name.startswith(_FOREIGN)
        }
        if names
        else {}
    )


def set_attribute(opened: int, name: str, value: bytes) -> None:
    """Set an attribute where the file system has such. Errors: OSError."""
    try:
        os.setxattr(opened, name, value)
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise


def drop_attributes(root: str) -> None:
    """Remove all attributes below a directory, except capabilities and the host's SELinux labels.

    Archivers record the origin of downloads and the like, which does not belong in an image.
    """
    pending = [root]
    while pending:
        with suppress(OSError), os.scandir(pending.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
                _drop(entry.path)


def _drop(path: str) -> None:
    with suppress(OSError):
        for name in os.listxattr(path, follow_symlinks=False):
            if name not in {CAPABILITY, "security.selinux"}:
                os.removexattr(path, name, follow_symlinks=False)
