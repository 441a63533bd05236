"""Replace files atomically and durably, across kill -9 and power cuts."""

from __future__ import annotations

import os
from pathlib import Path

TEMPORARY = ".new"


def replace_file(path: Path, content: bytes, mode: int = 0o600) -> None:
    """Write a file durably; readers see either the old or the new content.

    Only one writer at a time. A killed writer's temporary file is overwritten.
    """
    temporary = path.with_name(path.name + TEMPORARY)
    write_file(temporary, content, mode)
    temporary.replace(path)
    sync_directory(path.parent)


def write_file(path: Path, content: bytes, mode: int) -> None:
    """Write a new file durably, never with more permissions than `mode`."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, mode)
        file.write(content)
        file.flush()
        os.fsync(descriptor)


def sync_directory(path: Path) -> None:
    """Flush the directory's entries to disk."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
