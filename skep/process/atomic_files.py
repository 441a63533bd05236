"""Replace files atomically: write a temporary file, then rename it."""

from __future__ import annotations

import os

TYPE_CHECKING = False  # worker processes import this module; typing and pathlib cost milliseconds
if TYPE_CHECKING:
    from pathlib import Path

TEMPORARY_SUFFIX = ".new"


def replace_file(
    path: Path, content: bytes, mode: int = 0o600, *, temporary: Path | None = None
) -> None:
    """Replace a file durably; readers see the old or the new content, even after a power loss.

    Concurrent writers are not supported. The temporary file defaults to the path plus
    `TEMPORARY_SUFFIX`, and is overwritten if an earlier writer left it behind.
    """
    temporary = temporary or path.with_name(path.name + TEMPORARY_SUFFIX)
    write_file(temporary, content, mode)
    os.replace(temporary, path)
    fsync_paths(path.parent)


def replace_file_unsynced(path: Path | str, content: bytes, *, temporary: Path | str) -> None:
    """Replace a file without fsync, with the umask's mode; a power loss may leave it damaged."""
    with open(temporary, "wb") as file:
        file.write(content)
    os.replace(temporary, path)


def write_file(path: Path, content: bytes, mode: int) -> None:
    """Write a new file durably, never with more permissions than `mode`."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, mode)
    with os.fdopen(descriptor, "wb") as file:
        os.fchmod(descriptor, mode)
        file.write(content)
        file.flush()
        os.fsync(descriptor)


def fsync_paths(*paths: Path) -> None:
    """Flush files, or the entries of directories, to disk. Errors: OSError."""
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
