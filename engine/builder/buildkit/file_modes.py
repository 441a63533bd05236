"""Modes of files: those of Go's programs on the wire, the kernel's on disk."""

from __future__ import annotations

import stat
from functools import lru_cache

_PERMISSIONS = 0o777
_KINDS = (
    (1 << 31, stat.S_IFDIR),
    (1 << 27, stat.S_IFLNK),
    (1 << 26 | 1 << 21, stat.S_IFCHR),
    (1 << 26, stat.S_IFBLK),
    (1 << 25, stat.S_IFIFO),
    (1 << 24, stat.S_IFSOCK),
)
_EXTRAS = ((1 << 23, stat.S_ISUID), (1 << 22, stat.S_ISGID), (1 << 20, stat.S_ISVTX))


@lru_cache(1024)  # a folder's files have few modes
def from_go(mode: int) -> int:
    """Return the kernel's mode for one of Go's."""
    kind = next((ours for theirs, ours in _KINDS if mode & theirs == theirs), stat.S_IFREG)
    extras = sum(ours for theirs, ours in _EXTRAS if mode & theirs)
    return kind | extras | mode & _PERMISSIONS


def to_go(mode: int) -> int:
    """Return Go's mode for one of the kernel's."""
    kind = next((theirs for theirs, ours in _KINDS if stat.S_IFMT(mode) == ours), 0)
    extras = sum(theirs for theirs, ours in _EXTRAS if mode & ours)
    return kind | extras | mode & _PERMISSIONS
