"""The interface for fetching the non-local sources of a build: here-documents, HTTP and Git."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.git_url import GitUrl
from engine.builder.plan.steps import InlineFiles, RemoteFile

DownloadProgress = Callable[[int, int], None]
"""A callback that takes the number of bytes received so far and the total size (0 if unknown)."""


@dataclass(frozen=True, slots=True)
class SourceLease:
    """A lease on files, which stay unchanged until `release`. Call `release` only once.

    `digest` identifies the content: `sha1:<commit>` for Git, or `sha256:<hash>` for a download.
    """

    tree: FileTree
    release: Callable[[], None]
    digest: str = ""


@dataclass(frozen=True, slots=True)
class GitCredentials:
    """The client's credentials for a repository: an SSH agent socket, or an HTTP header.

    The daemon's own keys and passwords are never used.
    """

    agent: Path | None = None
    header: str = field(default="", repr=False)


class CachedSource(Struct, frozen=True, kw_only=True):
    """A download that is cached for later builds. Times are Unix nanoseconds."""

    id: str
    kind: str
    description: str
    size: int
    created_ns: int
    used_ns: int
    uses: int
    is_in_use: bool


class SourceProvider(Protocol):
    """Fetches sources into local directories. The files are owned by root (0:0)."""

    async def write_inline_files(self, source: InlineFiles) -> SourceLease:
        """Provide here-documents as files."""

    async def download(
        self, source: RemoteFile, progress: DownloadProgress, authorization: str = ""
    ) -> SourceLease:
        """Download a file, and lease a directory that contains only this file.

        The file is named after the URL, has mode 0600, and has Last-Modified as its mtime.
        A cached file is downloaded again only if it has changed on the server. `authorization` is
        the Authorization header for the URL's host.
        Errors:  InvalidArgument (checksum mismatch, too large), NotFound, Unavailable, NoSpaceLeft.
        """

    async def clone(self, url: GitUrl, credentials: GitCredentials) -> SourceLease:
        """Provide the checkout of a commit.

        Errors:  NotFound (no such ref or subdir), InvalidArgument (checksum mismatch, a failed git
                 command), Unsupported (git is not installed), NoSpaceLeft.
        """

    async def fetch_context(
        self,
        url: str,
        dockerfile: str,
        progress: DownloadProgress,
        authorization: str = "",
        *,
        owner: str = "",
    ) -> SourceLease:
        """Provide a build context from an HTTP URL: an unpacked archive, or one Dockerfile.

        A plain Dockerfile is saved at the path `dockerfile`. If set, `owner` (`uid:gid`) overrides
        the ownership of files extracted from an archive.
        Errors:  as `download`.
        """

    async def read(self, tree: FileTree, paths: Sequence[str]) -> dict[str, bytes]:
        """Read small files from a tree; return their contents by path, omitting missing files.

        Errors:  InvalidArgument (too large).
        """

    def list_cached(self) -> list[CachedSource]:
        """Return the cached sources, in no particular order."""

    def remove(self, ids: Sequence[str]) -> None:
        """Delete cached sources, except those in use."""
