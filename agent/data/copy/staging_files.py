"""Make rsync compare the content of stale files, whatever their sizes and times."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import IO, Final

from agent.data.copy.core.listing import Entry
from skep.process import linux

_MISSING_ERRORS: Final = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.ENAMETOOLONG)
_DIRECTORY_FLAGS: Final = os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC


def invalidate_copies(directory: Path, stale: Iterable[Entry], sparse_paths: IO[bytes]) -> int:
    """Invalidate the copies of stale files, and list the sparse ones. Return the files' size."""
    size_bytes = 0
    root_fd = os.open(directory, _DIRECTORY_FLAGS)
    try:
        for entry in stale:
            size_bytes += min(entry.size_bytes, entry.disk_bytes) // entry.link_count
            if entry.is_sparse:
                sparse_paths.write(b"./%s\0" % entry.path)
            try:
                _invalidate(root_fd, entry)
            except OSError as error:
                if error.errno not in _MISSING_ERRORS:
                    raise
    finally:
        os.close(root_fd)
    sparse_paths.flush()
    return size_bytes


def _invalidate(root_fd: int, entry: Entry) -> None:
    parent, name = os.path.split(os.fsdecode(entry.path))
    resolve = linux.RESOLVE_BENEATH | linux.RESOLVE_NO_SYMLINKS  # the peer has chosen the path
    parent_fd = linux.openat2(root_fd, parent or ".", _DIRECTORY_FLAGS, resolve)
    try:
        info = os.stat(name, dir_fd=parent_fd, follow_symlinks=False)
        if stat.S_ISREG(info.st_mode) and info.st_nlink == 1:
            other_time_s = int(entry.mtime_s == 0)
            os.utime(name, (0, other_time_s), dir_fd=parent_fd, follow_symlinks=False)
        elif not stat.S_ISDIR(info.st_mode):
            # rsync writes in place, which would also change a file that is no longer linked to it.
            os.unlink(name, dir_fd=parent_fd)
    finally:
        os.close(parent_fd)
