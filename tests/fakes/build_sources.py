"""Sources of builds that are nowhere: what was asked for is remembered."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.git_url import GitAddress
from engine.builder.plan.steps import InlineFiles, RemoteFile
from engine.builder.sources.provider import GitAccess, KeptSource, LentFiles, Progress


class FakeBuildSources:
    """Fulfils `BuildSources`; `lent` counts what was not given back, `files` are in every tree."""

    def __init__(self, files: Mapping[str, bytes] | None = None) -> None:
        self.asked: list[object] = []
        self.accesses: list[GitAccess] = []
        self.files = files or {}
        self.lent = 0

    async def inline(self, source: InlineFiles) -> LentFiles:
        """Lend an empty place."""
        return self._lend(source)

    async def download(
        self, source: RemoteFile, progress: Progress, authorization: str = ""
    ) -> LentFiles:
        """Lend an empty place, after half of the file and all of it."""
        progress(5, 10)
        progress(10, 10)
        return self._lend(source)

    async def clone(self, address: GitAddress, access: GitAccess) -> LentFiles:
        """Lend an empty place."""
        self.accesses.append(access)
        return self._lend(address)

    async def context(
        self,
        url: str,
        dockerfile: str,
        progress: Progress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> LentFiles:
        """Lend an empty place."""
        return self._lend((url, dockerfile))

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Return the files that there are."""
        return {path: self.files[path] for path in paths if path in self.files}

    def kept(self) -> list[KeptSource]:
        """Return nothing."""
        return []

    def remove(self, ids: Sequence[str]) -> None:
        """Delete nothing."""

    def _lend(self, what: object) -> LentFiles:
        self.asked.append(what)
        self.lent += 1
        return LentFiles(FileTree(Path(f"/nowhere/{len(self.asked)}")), self._take_back)

    def _take_back(self) -> None:
        self.lent -= 1
