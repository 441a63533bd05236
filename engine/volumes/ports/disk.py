"""The interface for storing volumes on disk."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Protocol


class VolumeDisk(Protocol):
    """Directories of the `local` driver: `<data root>/volumes/<name>/_data`.

    The caller has validated names and driver options (see engine/core/volume.py).
    """

    def mountpoint(self, name: str) -> Path:
        """Return the path of a volume's data directory, whether it exists or not."""

    async def has_directory(self, name: str) -> bool:
        """Return whether the volume's data directory exists."""
        ...

    async def has_files(self, name: str) -> bool:
        """Return whether the volume's directory already holds files."""
        ...

    async def list_recoverable(self) -> dict[str, bytes]:
        """Return the directories with files or with a note, and their notes. Errors: Internal."""
        ...

    async def write_note(self, name: str, note: bytes) -> None:
        """Store a note beside a volume's files, if the disk allows it. A crash may truncate it."""

    async def create(self, name: str) -> None:
        """Create the directories, if missing. Errors: Internal (no space, no permission)."""

    async def remove(self, name: str) -> None:
        """Remove a volume atomically, if it exists; its files are deleted in the background."""

    async def rename(self, name: str, new_name: str) -> None:
        """Rename a volume's directory durably, unless the new one exists. Errors: Internal."""

    async def mount(self, name: str, options: Mapping[str, str]) -> None:
        """Mount the device in the volume's options, if any. Idempotent.

        Errors:  Internal with the kernel's error.
        """

    async def unmount(self, name: str) -> None:
        """Undo `mount`, if mounted."""

    async def copy_up(
        self, name: str, subpath: str, root: Path, destination: str, *, is_exclusive: bool
    ) -> None:
        """Populate an empty volume with the content of `destination` inside `root`.

        Owner, mode, extended attributes, links, times and devices are preserved. `is_exclusive`
        means that no other container uses the volume; the copy is atomic in that case.

        Errors:  Internal; with `is_exclusive`, the volume stays empty.
        """

    async def copy_into(self, target: Path, subpath: str, root: Path, destination: str) -> None:
        """Populate a directory that a plugin has mounted, like `copy_up`. Errors: Internal."""

    async def usage(self, name: str) -> int:
        """Return a volume's disk usage in bytes."""

    async def sweep(self) -> None:
        """Delete the leftovers of interrupted removals and copies."""
