"""Pinned paths: bind mounts that protect subpath mounts from symlink races (TOCTOU)."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol


class PinnedPaths(Protocol):
    """Bind mounts below the exec root, identified by container id and mount number.

    The OCI runtime mounts by path. After the engine has validated a path, another container that
    shares the volume could replace it with a symlink. So the engine bind-mounts an open descriptor,
    which cannot be redirected, and gives the runtime that mount's path.
    """

    async def pin(
        self, container_id: str, number: int, base: Path, subpath: str, *, is_root: bool = False
    ) -> Path:
        """Mount `subpath` of `base`, a directory or a file, and return the mount's path.

        Symlinks that escape from `base` are rejected. With `is_root`, `base` acts as a chroot
        instead, and absolute symlinks resolve inside it.

        Errors:  NotFound, InvalidArgument, Internal.
        """

    async def pin_read_only(
        self, container_id: str, number: int, source: str, *, is_recursive: bool
    ) -> Path:
        """Mount a host path read-only, and return the path for the runtime. Errors: Internal."""

    async def create_mount_point(self, container_id: str, number: int) -> Path:
        """Return a new empty directory to use as a mount point. Errors: Internal."""

    async def release(self, container_id: str) -> None:
        """Unmount and delete all of a container's pinned paths, if any. Errors: Internal."""

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have pinned paths."""
