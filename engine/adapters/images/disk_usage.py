"""Disk usage of a layer or of a container's writable tree."""

from __future__ import annotations

import os
from pathlib import Path


def usage_of(top: Path) -> int:
    """Return the bytes of the files in a tree, those with several names once."""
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
                    found = item.stat(follow_symlinks=False)
                    if found.st_nlink == 1 or found.st_ino not in seen:
                        seen.add(found.st_ino)
                        total += found.st_size
        except FileNotFoundError:
            continue  # a container goes on working in it
    return total
