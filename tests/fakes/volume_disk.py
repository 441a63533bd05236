"""Volumes in memory."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from skep.api.errors import Internal


class FakeVolumeDisk:
    """Implements `VolumeDisk`, and records volumes, mounts and copies."""

    def __init__(self) -> None:
        self.present: set[str] = set()
        self.empty: set[str] = set()
        self.foreign: set[str] = set()
        self.mounted: dict[str, dict[str, str]] = {}
        self.copies: list[tuple[str, str, str, bool]] = []
        self.is_failing = False
        self.was_swept = False

    def mountpoint(self, name: str) -> Path:
        """Return where a volume would be."""
        return Path("/data/volumes") / name / "_data"

    async def has_directory(self, name: str) -> bool:
        """Return whether the volume was created."""
        return name in self.present

    async def has_files(self, name: str) -> bool:
        """Return whether the volume is listed in `foreign`."""
        return name in self.foreign

    async def list_recoverable(self) -> dict[str, bytes]:
        """Return the volumes in `foreign`, without notes."""
        return dict.fromkeys(sorted(self.foreign), b"")

    async def write_note(self, name: str, note: bytes) -> None:
        """Do nothing."""

    async def create(self, name: str) -> None:
        """Create a volume; fails if `is_failing` is set."""
        if self.is_failing:
            raise Internal(f"create {name}: no space left on device")
        self.present.add(name)

    async def remove(self, name: str) -> None:
        """Remove a volume."""
        self.present.discard(name)

    async def rename(self, name: str, new_name: str) -> None:
        """Rename a volume, unless the new one exists."""
        if name in self.present and new_name not in self.present:
            self.present ^= {name, new_name}

    async def mount(self, name: str, options: Mapping[str, str]) -> None:
        """Record a mount; fails if `is_failing` is set."""
        if self.is_failing:
            raise Internal("failed to mount local volume: no such device")
        if options.get("device"):
            self.mounted[name] = dict(options)

    async def unmount(self, name: str) -> None:
        """Forget a mount."""
        self.mounted.pop(name, None)

    async def copy_up(
        self, name: str, subpath: str, root: Path, destination: str, *, is_exclusive: bool
    ) -> None:
        """Record the request."""
        self.copies.append((name, subpath, str(root / destination.lstrip("/")), is_exclusive))

    async def copy_into(self, target: Path, subpath: str, root: Path, destination: str) -> None:
        """Record the request, with the directory in place of a name."""
        await self.copy_up(str(target), subpath, root, destination, is_exclusive=False)

    async def usage(self, name: str) -> int:
        """Return 4096 bytes for every existing volume that is not in `empty`."""
        return 4096 if name in self.present - self.empty else 0

    async def sweep(self) -> None:
        """Record the call."""
        self.was_swept = True
