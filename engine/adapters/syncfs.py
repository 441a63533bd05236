"""Flush whole file systems to disk with syncfs(2)."""

from __future__ import annotations

from pathlib import Path

from skep.process import linux


def sync_filesystems(*directories: Path) -> None:
    """Write all changes on the file systems of these directories to disk. Errors: OSError."""
    for directory in {path.stat().st_dev: path for path in directories}.values():
        linux.syncfs(directory)
