"""Sources of builds that are nowhere: what was asked for is remembered."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.git_url import GitUrl
from engine.builder.plan.steps import InlineFiles, RemoteFile
from engine.builder.sources.provider import (
    CachedSource,
    DownloadProgress,
    GitCredentials,
    SourceLease,
)


class FakeSourceProvider:
    """Implements `SourceProvider`. `leases` counts unreleased leases; every tree has `files`."""

    def __init__(self, files: Mapping[str, bytes] | None = None) -> None:
        self.asked: list[object] = []
        self.accesses: list[GitCredentials] = []
        self.files = files or {}
        self.lent = 0

    async def inline(self, source: InlineFiles) -> SourceLease:
        """Lend an empty place."""
        return self._lend(source)

    async def download(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Lend an empty place, after half of the file and all of it."""
        progress(5, 10)
        progress(10, 10)
        return self._lend(source)

    async def clone(self, address: GitUrl, access: GitCredentials) -> SourceLease:
        """Lend an empty place."""
        self.accesses.append(access)
        return self._lend(address)

    async def context(
        self,
        url: str,
        dockerfile: str,
        progress: DownloadProgress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> SourceLease:
        """Lend an empty place."""
        return self._lend((url, dockerfile))

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Return the files that there are."""
        return {path: self.files[path] for path in paths if path in self.files}

    def list_cached(self) -> list[CachedSource]:
        """Return nothing."""
        return []

    def remove(self, ids: Sequence[str]) -> None:
        """Delete nothing."""

    def _lend(self, what: object) -> SourceLease:
        self.asked.append(what)
        self.lent += 1
        return SourceLease(FileTree(Path(f"/nowhere/{len(self.asked)}")), self._take_back)

    def _take_back(self) -> None:
        self.lent -= 1
