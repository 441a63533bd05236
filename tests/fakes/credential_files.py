"""Fake credential files, without a tmpfs."""

from __future__ import annotations


class FakeCredentialFiles:
    """Implements `CredentialFiles`. `history` has the content of each write."""

    def __init__(self) -> None:
        self.contents: dict[str, bytes] = {}
        self.history: list[bytes] = []

    async def write(self, path: str, content: bytes) -> None:
        """Record the file."""
        self.contents[path] = content
        self.history.append(content)

    async def read(self, path: str) -> bytes | None:
        """Return the file's content."""
        return self.contents.get(path)

    async def remove(self, entry: str) -> None:
        """Delete the entry's files."""
        for path in [path for path in self.contents if path.partition("/")[0] == entry]:
            del self.contents[path]

    async def list_entries(self) -> list[str]:
        """Return the entries."""
        return sorted({path.partition("/")[0] for path in self.contents})

    def locate(self, entry: str) -> str:
        """Return a made-up path."""
        return f"/credentials/{entry}"
