"""Sources of builds on the local disk: here-documents, downloads, git repositories."""

from __future__ import annotations

import asyncio
import importlib
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from api.errors import InvalidArgument
from api.url_credentials import redact_credentials
from engine.builder.client import SMALL_FILE_BYTES
from engine.builder.fileops.archives import open_archive
from engine.builder.fileops.errors import translated, words
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.files import FileOps
from engine.builder.fileops.select_sources import read_small
from engine.builder.fileops.xattrs import drop_attributes
from engine.builder.plan.git_url import GitUrl
from engine.builder.plan.steps import CopyFiles, CopyPart, InlineFiles, RemoteFile
from engine.builder.sources.git import Repositories
from engine.builder.sources.provider import (
    CachedSource,
    DownloadProgress,
    GitCredentials,
    SourceLease,
)
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from process.clock import Clock
from process.tasks import finish_in_thread

if TYPE_CHECKING:
    from engine.builder.sources.http_download import HttpDownloader

_CONTEXT = "source.http"


class DiskSourceProvider:
    """Implements `BuildSources`."""

    def __init__(self, root: Path, files: FileOps, clock: Clock) -> None:
        self._files = files
        self._kept = SourceCache(root, clock)
        self._made: HttpDownloader | None = None
        self._repositories = Repositories(self._kept)

    async def inline(self, source: InlineFiles) -> SourceLease:
        """Lend here-documents as files."""
        made = await finish_in_thread(self._write, source)
        root = made / "files"
        return SourceLease(FileTree(root, (root,)), lambda: self._kept.drop(made))

    async def download(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Lend a directory with one file."""
        return await (await self._downloads()).lend(source, progress, authorization)

    async def _downloads(self) -> HttpDownloader:
        """Return the client for http, loaded at its first use: few builds need it."""
        if self._made is None:
            module = await asyncio.to_thread(
                importlib.import_module, "engine.builder.sources.http_download"
            )
            if self._made is None:
                self._made = module.HttpDownloader(self._kept)
        return self._made

    async def clone(self, address: GitUrl, access: GitCredentials) -> SourceLease:
        """Lend the tree of a commit."""
        return await self._repositories.lend(address, access)

    async def context(
        self,
        url: str,
        dockerfile: str,
        progress: DownloadProgress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> SourceLease:
        """Lend a build context behind an http address; it is kept as long as the file is."""
        part = CopyPart(source=RemoteFile(url))
        lent = await self.download(RemoteFile(url), progress, authorization)
        try:
            is_archive = await asyncio.to_thread(_is_archive, lent.tree.root)
            digest = await self._files.digest(lent.tree, part)
            key = f"context {digest} {'' if is_archive else dockerfile} owner={owner}"
            if self._kept.find(key) is None:
                place = "/" if is_archive else f"/{dockerfile}"
                copy = CopyFiles(parts=(part,), destination=place, unpack=is_archive, owner=owner)
                about = SourceMetadata(
                    key=key, kind=_CONTEXT, description=f"{redact_credentials(url)} unpacked"
                )
                await self._fill(lent.tree, copy, about)
            return replace(self._kept.lend(key), digest=lent.digest)
        finally:
            lent.release()

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Return small files of a tree by path."""
        found = await asyncio.to_thread(lambda: {path: _read(tree.root, path) for path in paths})
        return {path: content for path, content in found.items() if content is not None}

    def list_cached(self) -> list[CachedSource]:
        """Return what is kept for later builds."""
        return self._kept.list_cached()

    def remove(self, ids: Sequence[str]) -> None:
        """Delete what is kept, but for what is lent."""
        self._kept.remove(ids)

    def close(self) -> None:
        """Stop the threads."""
        self._repositories.close()
        self._kept.close()

    async def _fill(self, tree: FileTree, copy: CopyFiles, about: SourceMetadata) -> None:
        """Keep a directory with what a copy puts there."""
        made = await asyncio.to_thread(self._kept.begin)
        try:
            await self._files.copy([tree], copy, NewLayer(made / "files"))
            await finish_in_thread(drop_attributes, str(made / "files"))
            await self._kept.keep(made, about)
        except BaseException:
            self._kept.drop(made)
            raise

    def _write(self, source: InlineFiles) -> Path:
        for name, _ in source.files:
            if "/" in name or "\0" in name or name in {"", ".", ".."}:
                raise InvalidArgument(f"invalid name of a here-document: {name[:200]!r}")
        made = self._kept.begin()
        try:
            for name, content in source.files:
                path = made / "files" / name
                path.write_bytes(content)
                path.chmod(source.mode)
        except OSError as error:
            self._kept.drop(made)
            raise translated(words(error)) from error
        return made


def _is_archive(directory: Path) -> bool:
    """Return whether the only file of a directory is an archive."""
    [name] = os.listdir(directory)
    opened = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        archive = open_archive(opened, name)
        if archive is not None:
            os.close(archive)
        return archive is not None
    finally:
        os.close(opened)


def _read(root: Path, path: str) -> bytes | None:
    top = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        content = read_small(top, path, SMALL_FILE_BYTES + 1)
    finally:
        os.close(top)
    if content is not None and len(content) > SMALL_FILE_BYTES:
        raise InvalidArgument(f"{path} is larger than {SMALL_FILE_BYTES >> 20} MiB")
    return content
