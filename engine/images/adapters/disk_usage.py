"""Disk usage of a layer, or of a container's writable layer."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path


def measure_usage(directory: Path) -> int:
    """Return the total size of the files under a directory; hard links count once."""
    seen_inodes: set[int] = set()
    total = 0
    pending = [str(directory)]
    while pending:
        try:
            with os.scandir(pending.pop()) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False):
                        pending.append(entry.path)
                        continue
                    info = entry.stat(follow_symlinks=False)
                    if info.st_nlink == 1 or info.st_ino not in seen_inodes:
                        seen_inodes.add(info.st_ino)
                        total += info.st_size
        except FileNotFoundError:
            continue  # a running container may delete files during the walk
    return total


def measure_writable_layer(directory: Path) -> int:
    """Return the size of a container's own files, excluding the /etc/mtab link as Docker does."""
    total = measure_usage(directory)
    with suppress(OSError):
        etc = directory / "etc"
        if not etc.is_symlink() and (etc / "mtab").readlink() == Path("/proc/mounts"):
            return max(total - len("/proc/mounts"), 0)
    return total
