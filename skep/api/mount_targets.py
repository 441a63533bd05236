"""Normalize and check the paths of mounts."""

from __future__ import annotations

import posixpath
from typing import Final

# The runtime writes and masks files in these directories before it drops root privileges.
_RUNTIME_DIRECTORIES: Final = frozenset({"/dev", "/dev/pts", "/proc", "/sys"})
# System paths are never claimed: a service that mounts one wants the local node's version.
_SYSTEM_TREES: Final = (
    "/boot", "/dev", "/lib/modules", "/proc", "/run", "/sys", "/var/lock", "/var/run",
    "/var/lib/docker", "/var/lib/skep", "/var/log/journal", "/usr/share/zoneinfo", "/etc/ssl/certs",
    "/tmp/.X11-unix",  # noqa: S108 - a socket directory
)  # fmt: skip
_SYSTEM_PATHS: Final = frozenset({
    "/", "/etc", "/usr", "/var", "/var/log", "/tmp", "/var/tmp",  # noqa: S108 - never opened
    "/etc/group", "/etc/hostname", "/etc/hosts", "/etc/localtime", "/etc/machine-id",
    "/etc/os-release", "/etc/passwd", "/etc/resolv.conf", "/etc/timezone", "/usr/bin/docker",
})  # fmt: skip


def clean_target(target: str) -> str:
    """Normalize a path in a container: absolute, without `.`, `..` or redundant slashes."""
    # normpath keeps a leading "//", which POSIX allows and the kernel reads as "/".
    return "/" + posixpath.normpath(f"/{target}").lstrip("/")


def is_runtime_target(target: str) -> bool:
    """Return whether a mount at this path could mislead the container's runtime."""
    path = clean_target(target)
    return path in _RUNTIME_DIRECTORIES or path.startswith("/proc/")


def is_system_path(path: str) -> bool:
    """Return whether a host path belongs to the node itself, and holds no service's data."""
    return (
        path in _SYSTEM_PATHS
        or path.endswith((".sock", ".socket"))
        or any(f"{path}/".startswith(f"{tree}/") for tree in _SYSTEM_TREES)
    )
