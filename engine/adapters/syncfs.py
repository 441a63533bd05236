"""Flush a whole tree to disk by one syncfs(2)."""

from __future__ import annotations

import ctypes
import os
from pathlib import Path

_libc = ctypes.CDLL(None, use_errno=True)


def sync_filesystems(*directories: Path) -> None:
    """Write all changes on the file systems of these directories to disk. Errors: OSError."""
    for directory in {each.stat().st_dev: each for each in directories}.values():
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            if _libc.syncfs(descriptor) != 0:
                number = ctypes.get_errno()
                raise OSError(number, os.strerror(number), str(directory))
        finally:
            os.close(descriptor)
