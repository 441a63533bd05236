"""Interface to the storage of leases and identity tokens, which are never written to disk."""

from __future__ import annotations

from typing import Protocol


class CredentialFiles(Protocol):
    """Files in memory that survive a restart of the daemon. Errors of all calls: Internal.

    A path is `ENTRY` or `ENTRY/NAME`. Only root reads an entry, unless a container mounts it.
    """

    async def write(self, path: str, content: bytes) -> None:
        """Replace a file at one moment."""
        ...

    async def read(self, path: str) -> bytes | None:
        """Return a file's content; None if it does not exist."""
        ...

    async def remove(self, entry: str) -> None:
        """Delete a file or directory, if it exists."""
        ...

    async def list_entries(self) -> list[str]:
        """Return the names of all entries."""
        ...

    def locate(self, entry: str) -> str:
        """Return an entry's path on the host."""
        ...
