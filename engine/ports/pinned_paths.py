"""Pinned paths: mounts that keep the runtime from following links swapped in by containers."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol


class PinnedPaths(Protocol):
    """Our own mounts, below the exec root, by container and number.

    The runtime takes a path; between our check and its mount, another container with the same
    volume may replace the path by a link. A mount of an open descriptor cannot be redirected.
    """

    async def pin(
        self, container_id: str, number: int, base: Path, subpath: str, *, is_root: bool = False
    ) -> Path:
        """Mount `subpath` of `base`, a directory or a file, and return the mount's path.

        Links that lead out of `base` are refused, unless `base` is a whole root: its absolute links
        are resolved inside it. Errors: NotFound, InvalidArgument, Internal.
        """

    async def create_mount_point(self, container_id: str, number: int) -> Path:
        """Return a new empty directory to use as a mount point. Errors: Internal."""

    async def release(self, container_id: str) -> None:
        """Unmount and delete all of a container's pinned paths, if any. Errors: Internal."""

    async def list_ids(self) -> set[str]:
        """Return the containers that have pinned paths."""
