"""Disk usage of a layer, or of a container's writable layer."""

from __future__ import annotations

import os
from pathlib import Path


def measure_usage(top: Path) -> int:
    """Return the total size of the files under a directory; hard links count once."""
    seen: set[int] = set()
    total = 0
    pending = [str(top)]
    while pending:
        try:
            with os.scandir(pending.pop()) as items:
                for item in items:
                    if item.is_dir(follow_symlinks=False):
                        pending.append(item.path)
                        continue
                    info = item.stat(follow_symlinks=False)
                    if info.st_nlink == 1 or info.st_ino not in seen:
                        seen.add(info.st_ino)
                        total += info.st_size
        except FileNotFoundError:
            continue  # a running container may delete files meanwhile
    return total
