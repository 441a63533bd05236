"""Pinned paths in memory."""

from __future__ import annotations

from pathlib import Path


class FakePinnedPaths:
    """Implements `PinnedPaths`; `held` has the pinned paths by container and number."""

    def __init__(self) -> None:
        self.held: dict[str, dict[int, str]] = {}

    async def pin(
        self, container_id: str, number: int, base: Path, subpath: str, *, is_root: bool = False
    ) -> Path:
        """Record the path without checking it, and return its mount point."""
        self.held.setdefault(container_id, {})[number] = str(base / subpath)
        return Path("/exec/mounts") / container_id / str(number)

    async def pin_read_only(
        self, container_id: str, number: int, source: str, *, is_recursive: bool
    ) -> Path:
        """Record the path, and return its mount point."""
        return await self.pin(container_id, number, Path(source), "")

    async def create_mount_point(self, container_id: str, number: int) -> Path:
        """Record and return an empty mount point."""
        self.held.setdefault(container_id, {})[number] = ""
        return Path("/exec/mounts") / container_id / str(number)

    async def release(self, container_id: str) -> None:
        """Drop a container's pinned paths."""
        self.held.pop(container_id, None)

    async def list_ids(self) -> set[str]:
        """Return the containers that have pinned paths."""
        return set(self.held)
