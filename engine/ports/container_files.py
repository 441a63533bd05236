"""The interface to the files that the engine generates for a container, such as /etc/hosts.

It also reads the host files from which they are derived.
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
        """Change a file in place: a running container may have it mounted. Errors: Internal."""

    async def remove(self, container_id: str) -> None:
        """Delete the directory and its content, if it exists."""

    async def open_shm(self, container_id: str, size: int) -> Path:
        """Mount a tmpfs of `size` bytes, to be shared as /dev/shm. Errors: Internal."""

    async def close_shm(self, container_id: str) -> None:
        """Undo `open_shm`, if mounted."""

    def shm(self, container_id: str) -> Path:
        """Return the mount path of `open_shm`."""

    async def list_ids(self) -> set[str]:
        """Return the ids of the containers that have a directory."""

    async def find_missing_paths(self, paths: Sequence[str]) -> list[str]:
        """Return the host paths that do not exist."""

    async def is_directory(self, path: str) -> bool:
        """Return whether a host path is a directory."""

    async def resolve_sockets(self, paths: Sequence[str]) -> dict[str, str]:
        """Return the real path of each host path that resolves to a socket."""

    async def remount_socket(
        self, pid: int, source: str, destination: str, *, read_only: bool
    ) -> None:
        """Mount a host socket into a running container, if not mounted yet. Errors: Internal."""

    async def mount_links(self, pid: int, links: Mapping[str, str]) -> None:
        """Mount the host's symbolic links on files in a container. Errors: Internal."""

    async def make_directories(self, paths: Sequence[str]) -> None:
        """Create missing host directories with their parents. Errors: Internal."""

    def host_resolv_conf(self) -> str:
        """Return the host's resolver configuration, "" if it has none."""

    def host_hosts(self) -> str:
        """Return the host's /etc/hosts, "" if it has none."""

    def read_text(self, path: Path) -> str:
        """Return the content of a small file on the host, or "" if it cannot be read."""

    async def read_files(self, paths: Sequence[str]) -> list[bytes]:
        """Return the contents of files on the host. Errors: NotFound, Internal."""

    def find_init_binary(self) -> str:
        """Return the path of a static init binary for containers, "" if the host has none."""

    def hostname(self) -> str:
        """Return the host's name."""
