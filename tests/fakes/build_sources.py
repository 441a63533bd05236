"""A fake source provider, which records requests and touches no disk."""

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
        self.requests: list[object] = []
        self.credentials: list[GitCredentials] = []
        self.files = files or {}
        self.leases = 0

    async def write_inline_files(self, source: InlineFiles) -> SourceLease:
        """Lease a nonexistent directory."""
        return self._acquire(source)

    async def download(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Report 50% and 100% progress, then lease a nonexistent directory."""
        progress(5, 10)
        progress(10, 10)
        return self._acquire(source)

    async def clone(self, url: GitUrl, credentials: GitCredentials) -> SourceLease:
        """Lease a nonexistent directory."""
        self.credentials.append(credentials)
        return self._acquire(url)

    async def fetch_context(
        self,
        url: str,
        dockerfile: str,
        progress: DownloadProgress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> SourceLease:
        """Lease a nonexistent directory."""
        return self._acquire((url, dockerfile))

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Return the requested files that exist."""
        return {path: self.files[path] for path in paths if path in self.files}

    def list_cached(self) -> list[CachedSource]:
        """Return nothing."""
        return []

    def remove(self, ids: Sequence[str]) -> None:
        """Delete nothing."""

    def _acquire(self, request: object) -> SourceLease:
        self.requests.append(request)
        self.leases += 1
        return SourceLease(FileTree(Path(f"/nowhere/{len(self.requests)}")), self._release)

    def _release(self) -> None:
        self.leases -= 1
