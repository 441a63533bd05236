"""Read finished snapshots for attestations and deploys: checksums, and the files of directories."""

from __future__ import annotations

import hashlib
import os
import stat

from engine.builder.fileops.select_sources import (
    DIRECTORY_FLAGS,
    MissingPath,
    open_source,
    read_small_file,
)
from skep.api.errors import InvalidArgument

_MAX_DIRECTORY_BYTES = 256 << 20


def compute_checksums(root: int) -> dict[str, str]:
    """Return the SHA-256 digest of each regular file below the directory fd `root`, by path."""
    checksums = {}
    for parent, subdirs, names, fd in os.fwalk(".", dir_fd=root):
        subdirs.sort()
        for name in sorted(names):
            if not stat.S_ISREG(os.stat(name, dir_fd=fd, follow_symlinks=False).st_mode):
                continue
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=fd)
            with os.fdopen(descriptor, "rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            path = os.fsencode(os.path.join(parent, name)).decode(errors="replace")
            checksums[path.removeprefix("./")] = f"sha256:{digest}"
    return checksums


def has_content(root: int, directory: str) -> bool:
    """Return whether a directory holds any file besides placeholders, which are empty or hidden."""
    try:
        top = open_source(root, directory, DIRECTORY_FLAGS)
    except (MissingPath, NotADirectoryError):
        return False
    try:
        return any(
            not name.startswith(".") and os.stat(name, dir_fd=fd, follow_symlinks=False).st_size
            for _, _, names, fd in os.fwalk(".", dir_fd=top)
            for name in names
        )
    except RecursionError:
        raise InvalidArgument(f"the directories of {directory} are nested too deeply") from None
    finally:
        os.close(top)


def read_directory(root: int, directory: str) -> dict[str, bytes]:
    """Return the files of a directory, {} if it is missing. Symlinks resolve inside the tree.

    Errors:  InvalidArgument (too large), OSError.
    """
    try:
        fd = open_source(root, directory, DIRECTORY_FLAGS)
    except MissingPath:
        return {}
    try:
        names = sorted(os.listdir(fd))
    finally:
        os.close(fd)
    contents: dict[str, bytes] = {}
    remaining_bytes = _MAX_DIRECTORY_BYTES
    for name in names:
        content = read_small_file(root, f"{directory}/{name}", remaining_bytes + 1)
        if content is None:
            continue
        remaining_bytes -= len(content)
        if remaining_bytes < 0:
            raise InvalidArgument(
                f"files in {directory} are larger than {_MAX_DIRECTORY_BYTES >> 20} MiB"
            )
        contents[name] = content
    return contents
