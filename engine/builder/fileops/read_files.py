"""Read finished trees: what attestations tell of them, and what generators wrote into them."""

from __future__ import annotations

import hashlib
import os
import stat

from api.errors import InvalidArgument
from engine.builder.fileops.select_sources import DIRECTORY, MissingPath, open_pick, read_small

_FOLDER_BYTES = 256 << 20


def checksums(root: int) -> dict[str, str]:
    """Return `sha256:<hex>` of each regular file of an open tree, by its path, in order."""
    found = {}
    for above, folders, names, opened in os.fwalk(".", dir_fd=root):
        folders.sort()
        for name in sorted(names):
            if not stat.S_ISREG(os.stat(name, dir_fd=opened, follow_symlinks=False).st_mode):
                continue
            descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC, dir_fd=opened)
            with os.fdopen(descriptor, "rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            path = os.fsencode(os.path.join(above, name)).decode(errors="replace")
            found[path.removeprefix("./")] = f"sha256:{digest}"
    return found


def read_directory(root: int, folder: str) -> dict[str, bytes]:
    """Return the files of a folder in an open tree, {} without it; links stay in the tree.

    Errors:  InvalidArgument (too large), OSError.
    """
    try:
        opened = open_pick(root, folder, DIRECTORY)
    except MissingPath:
        return {}
    try:
        names = sorted(os.listdir(opened))
    finally:
        os.close(opened)
    found: dict[str, bytes] = {}
    left = _FOLDER_BYTES
    for name in names:
        content = read_small(root, f"{folder}/{name}", left + 1)
        if content is None:
            continue
        left -= len(content)
        if left < 0:
            raise InvalidArgument(f"files in {folder} are larger than {_FOLDER_BYTES >> 20} MiB")
        found[name] = content
    return found
