"""Reserve disk space, so that objects can still be removed when the disk is full.

A removal must be written to the database first, which itself needs space. The reserve is released
when a write fails with a full disk, and allocated again once enough space is free.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

_RESERVE_BYTES = 1 << 20
_MIN_FREE_FACTOR = 8  # allocate only if the free space is at least this many times the reserve


class DiskReserve:
    """A preallocated 1 MiB file. Not thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._is_allocated = False

    def allocate(self) -> None:
        """Allocate the reserve, if it is missing and the disk has enough space; never raises."""
        if self._is_allocated:
            return
        with contextlib.suppress(OSError):
            disk = os.statvfs(self._path.parent)
            if (
                disk.f_bavail * disk.f_frsize < _RESERVE_BYTES * _MIN_FREE_FACTOR
                and not self._path.exists()
            ):
                return
            fd = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                os.posix_fallocate(fd, 0, _RESERVE_BYTES)
            finally:
                os.close(fd)
            self._is_allocated = True

    def release(self) -> bool:
        """Delete the reserve file, even if an earlier process created it; False if none exists."""
        self._is_allocated = False
        try:
            self._path.unlink()
        except OSError:
            return False
        return True
