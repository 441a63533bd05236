"""Normalize and check mount targets in containers."""

from __future__ import annotations

import posixpath
from typing import Final

# The runtime writes and masks files in these directories before it drops root privileges.
_RUNTIME_DIRECTORIES: Final = frozenset({"/dev", "/dev/pts", "/proc", "/sys"})


def clean_target(target: str) -> str:
    """Normalize a path in a container: absolute, without `.`, `..` or redundant slashes."""
    # normpath keeps a leading "//", which POSIX allows and the kernel reads as "/".
    return "/" + posixpath.normpath(f"/{target}").lstrip("/")


def is_runtime_target(target: str) -> bool:
    """Return whether a mount at this path could mislead the container's runtime."""
    path = clean_target(target)
    return path in _RUNTIME_DIRECTORIES or path.startswith("/proc/")
