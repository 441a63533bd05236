"""Convert between Go's `fs.FileMode`, which BuildKit's file transfers use, and Unix `st_mode`."""

from __future__ import annotations

import stat
from functools import lru_cache

_PERMISSIONS = 0o777
# Pairs of (Go's mode bits, the `st_mode` bits). Go sets two bits for a character device.
_FILE_TYPES = (
    (1 << 31, stat.S_IFDIR),
    (1 << 27, stat.S_IFLNK),
    (1 << 26 | 1 << 21, stat.S_IFCHR),
    (1 << 26, stat.S_IFBLK),
    (1 << 25, stat.S_IFIFO),
    (1 << 24, stat.S_IFSOCK),
)
_SPECIAL_BITS = ((1 << 23, stat.S_ISUID), (1 << 22, stat.S_ISGID), (1 << 20, stat.S_ISVTX))


@lru_cache(1024)  # a build context has few distinct modes
def from_go_mode(mode: int) -> int:
    """Convert a Go file mode to an `st_mode`."""
    kind = next((unix for go, unix in _FILE_TYPES if mode & go == go), stat.S_IFREG)
    special_bits = sum(unix for go, unix in _SPECIAL_BITS if mode & go)
    return kind | special_bits | mode & _PERMISSIONS


def to_go_mode(mode: int) -> int:
    """Convert an `st_mode` to a Go file mode."""
    kind = next((go for go, unix in _FILE_TYPES if stat.S_IFMT(mode) == unix), 0)
    special_bits = sum(go for go, unix in _SPECIAL_BITS if mode & unix)
    return kind | special_bits | mode & _PERMISSIONS
