"""Mounts for a build's command, besides its tree: secrets, sockets, cache directories."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

Exchange = Callable[[AsyncIterator[bytes]], Awaitable[AsyncIterator[bytes]]]
"""Takes the bytes that a client sends over one connection; returns the answer."""


@dataclass(frozen=True, slots=True)
class Access:
    """Owner and permission bits, with ids as inside containers."""

    uid: int = 0
    gid: int = 0
    mode: int = 0o755


class StepMounts(Protocol):
    """Temporary files of one command, and cache directories that persist."""

    async def hide(self, place: Path, secrets: Sequence[tuple[bytes, Access]]) -> list[Path]:
        """Mount a tmpfs on an empty directory and write secrets there, and nowhere else.

        Returns a path for each. Errors: Internal.
        """

    def listen(
        self, place: Path, access: Access, exchange: Exchange
    ) -> AbstractAsyncContextManager[Path]:
        """Serve a unix socket in an empty directory; yield its path."""

    async def make_folder(self, name: str, access: Access) -> Path:
        """Create an empty cache directory. Errors: Internal, NoSpaceLeft."""

    def folder(self, name: str) -> Path:
        """Return the path of a cache directory, whether it exists or not."""

    async def folder_usage(self, name: str) -> int:
        """Return the total size of the files in a cache directory."""

    async def remove_folder(self, name: str) -> None:
        """Delete a cache directory, if it exists."""

    async def folders(self) -> set[str]:
        """Return the names of all cache directories."""
