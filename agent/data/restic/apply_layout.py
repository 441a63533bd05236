"""Give restored files their holes and links, and print a `Survey`. Runs in a sandbox.

apply_layout LAYOUT [--punch-holes]
"""

from __future__ import annotations

import errno
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from agent.data.copy.core.listing import has_holes
from agent.data.restic.core.layout import Layout, parse_layout
from agent.data.restic.survey import hash_path, print_survey, walk_tree
from skep.process import linux

PUNCH_HOLES: Final = "--punch-holes"

_BLOCK_BYTES: Final = 64 << 10
_MIN_SPARSE_BYTES: Final = 1 << 20
_ZEROS: Final = bytes(_BLOCK_BYTES)


def _apply(layout: Layout | None, *, punches_holes: bool) -> None:
    groups = {name: group[0] for group in (layout.links if layout else ()) for name in group}
    linked: dict[object, list[str]] = {}
    for entry in walk_tree():
        path, status = entry.path, entry.stat(follow_symlinks=False)
        if stat.S_ISREG(status.st_mode):
            if layout and layout.is_allocated(hash_path(path), status.st_size):
                _fill_holes(path, status)
            elif punches_holes:
                _punch_holes(path, status)
        elif not stat.S_ISDIR(status.st_mode) and (group := groups.get(hash_path(path))):
            # A live volume may have changed between its survey and its snapshot.
            content = os.readlink(path) if entry.is_symlink() else status.st_rdev
            key = group, status.st_mode, status.st_uid, status.st_gid, content
            linked.setdefault(key, []).append(path)
    for first, *others in linked.values():
        for path in others:
            with _keep_times(os.path.dirname(path)):
                os.unlink(path)
                os.link(first, path, follow_symlinks=False)


def _fill_holes(path: str, status: os.stat_result) -> None:
    """Allocate the blocks of zeros, on which a database may count when the disk is full."""
    if has_holes(status.st_size, status.st_blocks * 512) and _may_write(path, status):
        with _keep_times(path), open(path, "r+b") as file:
            try:
                os.posix_fallocate(file.fileno(), 0, status.st_size)
            except OSError as error:
                if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
                    raise


def _punch_holes(path: str, status: os.stat_result) -> None:
    """Free the blocks of zeros, which restic 0.14 writes in place of holes."""
    if status.st_size < _MIN_SPARSE_BYTES or not _may_write(path, status):
        return
    with _keep_times(path), open(path, "r+b") as file, suppress(OSError):  # it may know no holes
        start = 0
        for offset in range(0, status.st_size + _BLOCK_BYTES, _BLOCK_BYTES):
            if file.read(_BLOCK_BYTES) != _ZEROS:
                if start < offset:
                    linux.punch_hole(file.fileno(), start, offset - start)
                start = offset + _BLOCK_BYTES


def _may_write(path: str, status: os.stat_result) -> bool:
    """Return whether a file has no privileges, which a write would clear."""
    with suppress(OSError):
        if "security.capability" in os.listxattr(path):
            return False
    return not status.st_mode & (stat.S_ISUID | stat.S_ISGID)


@contextmanager
def _keep_times(path: str) -> Iterator[None]:
    status = os.stat(path)
    yield
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


if __name__ == "__main__":
    _apply(parse_layout(sys.argv[1]), punches_holes=PUNCH_HOLES in sys.argv)
    print_survey()
