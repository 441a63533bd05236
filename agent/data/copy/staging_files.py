"""Make rsync compare the content of stale files, whatever their sizes and times."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from agent.data.copy.core.listing import Entry
from agent.data.copy.core.tuning import LARGE_FILE_BYTES
from skep.process import linux

_MISSING_ERRORS: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG)
_DIRECTORY_FLAGS: Final = os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC


@dataclass(slots=True)
class StaleFiles:
    """The stale files of a pass.

    large:  the large ones that are not sparse, and that have an older copy to compare with.
    """

    size_bytes: int = 0
    sparse_paths: list[bytes] = field(default_factory=list)
    large: list[Entry] = field(default_factory=list)


def invalidate_copies(directory: Path, entries: Iterable[Entry]) -> StaleFiles:
    """Invalidate the copies of stale files. Errors: OSError."""
    stale = StaleFiles()
    root_fd = os.open(directory, _DIRECTORY_FLAGS)
    try:
        for entry in entries:
            try:
                has_copy = _invalidate(root_fd, entry)
            except OSError as error:
                if error.errno not in _MISSING_ERRORS:
                    raise
                has_copy = False
            size_bytes = min(entry.size_bytes, entry.disk_bytes) // entry.link_count
            stale.size_bytes += size_bytes
            if entry.is_sparse:
                stale.sparse_paths.append(entry.path)
            elif has_copy and entry.link_count == 1 and size_bytes >= LARGE_FILE_BYTES:
                stale.large.append(entry)
    finally:
        os.close(root_fd)
    return stale


def _invalidate(root_fd: int, entry: Entry) -> bool:
    """Change the time of a copy, or else delete it; return whether it stays."""
    parent, name = os.path.split(os.fsdecode(entry.path))
    resolve = linux.RESOLVE_BENEATH | linux.RESOLVE_NO_SYMLINKS  # the peer has chosen the path
    parent_fd = linux.openat2(root_fd, parent or ".", _DIRECTORY_FLAGS, resolve)
    try:
        info = os.stat(name, dir_fd=parent_fd, follow_symlinks=False)
        if stat.S_ISREG(info.st_mode) and info.st_nlink == 1:
            other_time_s = int(entry.mtime_s == 0)
            os.utime(name, (0, other_time_s), dir_fd=parent_fd, follow_symlinks=False)
            return True
        if not stat.S_ISDIR(info.st_mode):
            # rsync writes in place, which would also change a file that is no longer linked to it.
            os.unlink(name, dir_fd=parent_fd)
        return False
    finally:
        os.close(parent_fd)
