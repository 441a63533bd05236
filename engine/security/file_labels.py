"""Set the SELinux labels of files. The functions block, and raise OSError."""

from __future__ import annotations

import errno
import os
from contextlib import suppress

_XATTR = "security.selinux"
# File systems such as NFS and FUSE get one label when they are mounted.
_FIXED_LABEL_ERRORS = frozenset({errno.ENOTSUP, errno.EROFS})


def read_label(path: str) -> str:
    """Return a file's label, or "" if it has none."""
    try:
        return os.getxattr(path, _XATTR, follow_symlinks=False).rstrip(b"\0").decode()
    except OSError as error:
        if error.errno not in {errno.ENODATA, errno.ENOTSUP}:
            raise
        return ""


def set_label(path: str, label: str) -> bool:
    """Label a file, or a symlink itself; return False if the file system does not allow that."""
    try:
        os.setxattr(path, _XATTR, label.encode(), follow_symlinks=False)
    except OSError as error:
        if error.errno not in _FIXED_LABEL_ERRORS:
            raise
        return False
    return True


def relabel_tree(path: str, label: str) -> None:
    """Label a file or a tree. The top comes last, so that its label marks a complete tree.

    The walk uses descriptors, since a running container could swap a directory for a symlink.
    """
    if os.path.isdir(path):
        for _, directories, files, descriptor in os.fwalk(path):
            prefix = f"/proc/self/fd/{descriptor}/"
            directories[:] = [name for name in directories if _set_if_exists(prefix + name, label)]
            for name in files:
                _set_if_exists(prefix + name, label)
    set_label(path, label)


def _set_if_exists(path: str, label: str) -> bool:
    with suppress(FileNotFoundError):
        return set_label(path, label)
    return False
