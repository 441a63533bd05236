"""Detect overlayfs whiteouts. Workers load this module, so its imports are kept minimal."""

from __future__ import annotations

import os
import stat

IS_ROOTLESS = "_SKEP_ROOTLESS" in os.environ  # duplicated: skep.process.linux is slow to import
OPAQUE_XATTR = "user.overlay.opaque" if IS_ROOTLESS else "trusted.overlay.opaque"


def is_whiteout(info: os.stat_result) -> bool:
    """Return whether an entry is a whiteout, the 0/0 character device that marks a deletion."""
    return stat.S_ISCHR(info.st_mode) and info.st_rdev == 0


def is_opaque(directory: int) -> bool:
    """Return whether an open directory is opaque, that is, hides the lower layers' content."""
    try:
        return os.getxattr(directory, OPAQUE_XATTR) == b"y"
    except OSError:
        return False
