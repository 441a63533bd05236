"""Provide here-documents, HTTP downloads and Git checkouts as directories on the local disk."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from engine.builder.client import MAX_SMALL_FILE_BYTES
from engine.builder.fileops.archives import open_archive
from engine.builder.fileops.errors import decode_error, encode_error
from engine.builder.fileops.file_tree import FileTree, NewLayer
from engine.builder.fileops.files import FileOps
from engine.builder.fileops.select_sources import read_small_file
from engine.builder.fileops.xattrs import remove_xattrs
from engine.builder.plan import steps
from engine.builder.plan.git_url import GitUrl
from engine.builder.sources.git import GitSource
from engine.builder.sources.http_download import HttpDownloader
from engine.builder.sources.provider import (
    CachedSource,
    DownloadProgress,
    GitCredentials,
    SourceLease,
)
from engine.builder.sources.source_cache import SourceCache, SourceMetadata
from skep.api.errors import InvalidArgument
from skep.api.url_credentials import redact_credentials
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread

_CONTEXT_KIND = "source.http"


class DiskSourceProvider:
    """Implements `SourceProvider`."""

    def __init__(self, root: Path, files: FileOps, clock: Clock) -> None:
        self._files = files
        self._cache = SourceCache(root, clock)
        self._downloader = HttpDownloader(self._cache)
        self._git = GitSource(self._cache)

    async def write_inline_files(self, source: steps.InlineFiles) -> SourceLease:
        """Provide here-documents as files."""
        staging = await finish_in_thread(self._write_heredocs, source)
        root = staging / "files"
        return SourceLease(FileTree(root, (root,)), lambda: self._cache.discard_staging(staging))

    async def download(
        self, source: steps.RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Provide a directory with the downloaded file."""
        return await self._downloader.acquire(source, progress, authorization)

    async def clone(self, url: GitUrl, credentials: GitCredentials) -> SourceLease:
        """Provide the checkout of a commit."""
        return await self._git.acquire(url, credentials)

    async def fetch_context(
        self,
        url: str,
        dockerfile: str,
        progress: DownloadProgress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> SourceLease:
        """Provide a build context from an HTTP URL; it is cached by the download's content hash."""
        part = steps.CopyPart(source=steps.RemoteFile(url))
        lease = await self.download(steps.RemoteFile(url), progress, authorization)
        try:
            is_archive = await asyncio.to_thread(_is_archive, lease.tree.root)
            digest = await self._files.digest(lease.tree, part)
            key = f"context {digest} {'' if is_archive else dockerfile} owner={owner}"
            if self._cache.find(key) is None:
                destination = "/" if is_archive else f"/{dockerfile}"
                copy = steps.CopyFiles(
                    parts=(part,), destination=destination, unpack=is_archive, owner=owner
                )
                metadata = SourceMetadata(
                    key=key, kind=_CONTEXT_KIND, description=f"{redact_credentials(url)} unpacked"
                )
                await self._copy_into_cache(lease.tree, copy, metadata)
            return replace(self._cache.acquire(key), digest=lease.digest)
        finally:
            lease.release()

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Read small files from a tree, and return their contents by path."""
        contents = await asyncio.to_thread(
            lambda: {path: _read_file(tree.root, path) for path in paths}
        )
        return {path: content for path, content in contents.items() if content is not None}

    def list_cached(self) -> list[CachedSource]:
        """Return the cached sources."""
        return self._cache.list_cached()

    def remove(self, ids: Sequence[str]) -> None:
        """Delete cached sources, skipping any that are in use."""
        self._cache.remove(ids)

    def close(self) -> None:
        """Stop the threads."""
        self._git.close()
        self._cache.close()

    async def _copy_into_cache(
        self, tree: FileTree, copy: steps.CopyFiles, metadata: SourceMetadata
    ) -> None:
        """Create a cache entry from the result of a copy."""
        staging = await asyncio.to_thread(self._cache.create_staging)
        try:
            await self._files.copy([tree], copy, NewLayer(staging / "files"))
            await finish_in_thread(remove_xattrs, str(staging / "files"))
            await self._cache.commit(staging, metadata)
        except BaseException:
            self._cache.discard_staging(staging)
            raise

    def _write_heredocs(self, source: steps.InlineFiles) -> Path:
        for name, _ in source.files:
            if "/" in name or "\0" in name or name in {"", ".", ".."}:
                raise InvalidArgument(f"invalid here-document name: {name[:200]!r}")
        staging = self._cache.create_staging()
        try:
            for name, content in source.files:
                path = staging / "files" / name
                path.write_bytes(content)
                path.chmod(source.mode)
        except OSError as error:
            self._cache.discard_staging(staging)
            raise decode_error(encode_error(error)) from error
        return staging


def _is_archive(directory: Path) -> bool:
    """Return whether the single file in a directory is an archive."""
    [name] = os.listdir(directory)
    directory_fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        archive_fd = open_archive(directory_fd, name)
        if archive_fd is not None:
            os.close(archive_fd)
        return archive_fd is not None
    finally:
        os.close(directory_fd)


def _read_file(root: Path, path: str) -> bytes | None:
    root_fd = os.open(root, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        content = read_small_file(root_fd, path, MAX_SMALL_FILE_BYTES + 1)
    finally:
        os.close(root_fd)
    if content is not None and len(content) > MAX_SMALL_FILE_BYTES:
        raise InvalidArgument(f"{path} is larger than {MAX_SMALL_FILE_BYTES >> 20} MiB")
    return content
