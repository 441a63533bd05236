"""Flush a whole tree to disk by one syncfs(2)."""

from __future__ import annotations

from pathlib import Path

from process import linux


def sync_filesystems(*directories: Path) -> None:
    """Write all changes on the file systems of these directories to disk. Errors: OSError."""
    for directory in {each.stat().st_dev: each for each in directories}.values():
        linux.syncfs(directory)
