"""Interfaces to a container's generated files (such as /etc/hosts), rootfs and mount sources.

`ContainerFiles` also reads the host files from which the generated files are derived.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol


class ContainerFiles(Protocol):
    """Manages `<data root>/containers/<id>/`: hosts, hostname, resolv.conf and the log file."""

    def directory(self, container_id: str) -> Path:
        """Return the path of a container's directory, whether it exists or not."""

    async def write(self, container_id: str, files: Mapping[str, str]) -> None:
        """Write world-readable files, creating the directory if needed. Errors: Internal."""

    async def edit(self, container_id: str, name: str, change: Callable[[str], str]) -> None:
        """Edit a file in place, as a running container may have it mounted. Errors: Internal."""

    async def remove(self, container_id: str) -> None:
        """Delete the directory and its content, if it exists."""

    async def mount_shm(self, container_id: str, size: int) -> Path:
        """Mount a tmpfs of `size` bytes, to be shared as /dev/shm. Errors: Internal."""

    async def unmount_shm(self, container_id: str) -> None:
        """Undo `mount_shm`, if mounted."""

    def shm(self, container_id: str) -> Path:
        """Return the path at which `mount_shm` mounts the tmpfs."""

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have a directory."""

    async def find_missing_paths(self, paths: Sequence[str]) -> list[str]:
        """Return the host paths that do not exist."""

    async def is_directory(self, path: str) -> bool:
        """Return whether a host path is a directory."""

    async def resolve_paths(self, paths: Sequence[str]) -> dict[str, str]:
        """Map each host path to its real path, without symbolic links."""

    async def resolve_sockets(self, paths: Sequence[str]) -> dict[str, str]:
        """Return the real path of each host path that resolves to a socket."""

    async def remount_socket(
        self, pid: int, source: str, destination: str, *, read_only: bool
    ) -> None:
        """Mount a host socket into a running container, if not mounted yet. Errors: Internal."""

    async def mount_links(self, pid: int, links: Mapping[str, str]) -> None:
        """Bind-mount host symlinks over files in a container. Errors: Internal."""

    async def make_directories(self, paths: Sequence[str]) -> None:
        """Create missing host directories with their parents. Errors: Internal."""

    def host_resolv_conf(self) -> str:
        """Return the host's resolver configuration, "" if it has none."""

    def read_etc_hosts(self) -> str:
        """Return the host's /etc/hosts, "" if it has none."""

    def read_text(self, path: Path) -> str:
        """Return the content of a small file on the host, or "" if it cannot be read."""

    async def read_files(self, paths: Sequence[str]) -> list[bytes]:
        """Return the contents of files on the host. Errors: NotFound, Internal."""

    def find_init_binary(self) -> str:
        """Return the path of a static init binary for containers, "" if the host has none."""

    def hostname(self) -> str:
        """Return this machine's hostname."""


class Rootfs(Protocol):
    """Reads and creates files in a container's root filesystem.

    Paths are absolute within the container; symlinks resolve as if `root` were /.
    Created files belong to the containers' root user.
    """

    async def read(self, root: Path, path: str, limit: int = 4 << 20) -> bytes:
        """Return at most `limit` bytes of a regular file, or b"" if there is no such file.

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


class PinnedPaths(Protocol):
    """Pins mount sources by bind-mounting them under the exec root, by container id and number.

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
