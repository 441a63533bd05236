"""Access a container's rootfs from the host, without letting symlinks escape from it."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol


class Rootfs(Protocol):
    """Paths are absolute within the container; symlinks resolve as if `root` were /.

    Created files belong to the containers' root user.
    """

    async def read(self, root: Path, path: str, limit: int = 4 << 20) -> bytes:
        """Return a regular file's content up to a limit; b"" if there is no such file.

        A directory, a device, a pipe or an unreadable file counts as missing.
        """

    async def read_all(self, root: Path, *paths: str) -> list[bytes]:
        """Return the contents of several files, as `read` does."""

    async def make_directory(self, root: Path, path: str) -> None:
        """Create a missing directory with its parents, owned by root, mode 0755.

        Errors:  InvalidArgument if a component of the path is a file.
        """

    async def make_mount_point(self, root: Path, path: str, *, is_file: bool) -> None:
        """Create an empty file or directory as a mount point, if the path does not exist.

        Errors:  InvalidArgument if a component of the path is a file.
        """

    async def add_standard_files(self, root: Path) -> None:
        """Create the files of Docker's init layer, such as /etc/mtab, where the image allows it."""
