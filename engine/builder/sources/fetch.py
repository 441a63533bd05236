"""Fetch the here-documents, HTTP downloads and Git checkouts that a build's steps read."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree
from engine.builder.mounts import FilePermissions
from engine.builder.plan.git_url import GitUrl, is_http_url, parse_git_url
from engine.builder.plan.steps import GitFiles, InlineFiles, RemoteFile
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal, compute_vertex_id, report_step
from engine.builder.sources.provider import (
    DownloadProgress,
    GitCredentials,
    SourceLease,
    SourceProvider,
)
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id
from skep.api.url_credentials import redact_credentials

FetchedSource = InlineFiles | RemoteFile | GitFiles

_DEFAULT_AGENT = "default"
_GIT_TOKEN_SECRET, _GIT_HEADER_SECRET = "GIT_AUTH_TOKEN", "GIT_AUTH_HEADER"
_GIT_USER = "x-access-token"  # the user name that Git hosts expect with a token


class SourceFetcher:
    """Fetches each source once, when a step first reads it, and keeps it until `close`.

    `digests` maps the URL of each remote source to its digest.
    """

    def __init__(self, env: BuildEnv, client: BuildClient, journal: ProgressJournal) -> None:
        self._env = env
        self._client = client
        self._journal = journal
        self._now_ns = env.clock.now_ns
        self._leases: dict[FetchedSource | str, SourceLease] = {}
        self._locks: dict[FetchedSource | str, asyncio.Lock] = {}
        self.digests: dict[str, str] = {}

    @property
    def provider(self) -> SourceProvider:
        """The provider that fetches and caches the sources."""
        return self._env.sources

    async def fetch_source(self, source: FetchedSource) -> FileTree:
        """Return the files of a source. Errors: as `SourceProvider`."""
        url = "" if isinstance(source, InlineFiles) else source.url
        return await self._fetch_once(source, lambda: self._fetch(source), url)

    async def fetch_context(
        self, url: str, dockerfile: str, *, keep_git_dir: bool = False, owner: str = ""
    ) -> FileTree:
        """Return a remote build context. A plain Dockerfile is saved at the path `dockerfile`.

        If set, `owner` overrides the ownership of files extracted from an archive.
        """
        provider = self._env.sources
        if not is_http_url(url):
            return await self.fetch_source(GitFiles(url, keep_git_dir=keep_git_dir))

        async def fetch() -> SourceLease:
            title = "[internal] load remote build context"
            authorization = await self._get_http_authorization(url)
            return await self._download_with_progress(
                title,
                lambda progress: provider.fetch_context(
                    url, dockerfile, progress, authorization, owner=owner
                ),
            )

        return await self._fetch_once(f"{url} {dockerfile}", fetch, url)

    def close(self) -> None:
        """Release all sources."""
        while self._leases:
            self._leases.popitem()[1].release()

    async def _fetch_once(
        self, key: FetchedSource | str, fetch: Callable[[], Awaitable[SourceLease]], url: str
    ) -> FileTree:
        if url and self._env.access is not UNRESTRICTED:
            self._env.access.check_remote_source()
        async with self._locks.setdefault(key, asyncio.Lock()):
            if key not in self._leases:
                self._leases[key] = await fetch()
                if digest := self._leases[key].digest:
                    self.digests[url] = digest
            return self._leases[key].tree

    async def _fetch(self, source: FetchedSource) -> SourceLease:
        provider = self._env.sources
        match source:
            case InlineFiles():
                return await provider.write_inline_files(source)
            case RemoteFile():
                authorization = await self._get_http_authorization(source.url)
                return await self._download_with_progress(
                    redact_credentials(source.url),
                    lambda progress: provider.download(source, progress, authorization),
                )
            case GitFiles():
                git_url = parse_git_url(
                    source.url, keep_git_dir=source.keep_git_dir, checksum=source.checksum
                )
                title = f"[internal] load git source {redact_credentials(source.url)}"
                with report_step(self._journal, self._now_ns, _create_internal_vertex(title)):
                    async with self._open_git_credentials(git_url) as credentials:
                        return await provider.clone(git_url, credentials)

    async def _download_with_progress(
        self, title: str, fetch: Callable[[DownloadProgress], Awaitable[SourceLease]]
    ) -> SourceLease:
        """Run a download as a vertex, and report its progress."""
        vertex = _create_internal_vertex(title)
        initial = VertexStatus(id="downloading", step=vertex.id, started_ns=self._now_ns())

        def report(current: int, total: int) -> None:
            now = self._now_ns()
            completed_ns = now if current == total else 0
            self._journal.add(
                VertexStatus(
                    id=initial.id, step=initial.step, current=current, total=total, at_ns=now,
                    started_ns=initial.started_ns, completed_ns=completed_ns,
                )
            )  # fmt: skip

        with report_step(self._journal, self._now_ns, vertex):
            return await fetch(report)

    @asynccontextmanager
    async def _open_git_credentials(self, git_url: GitUrl) -> AsyncIterator[GitCredentials]:
        """Yield the client's credentials for a repository: its SSH agent, or a secret."""
        async with AsyncExitStack() as stack:
            if git_url.remote.startswith(("http://", "https://")):
                yield GitCredentials(
                    header=await self._get_git_auth_header(urlsplit(git_url.remote).netloc)
                )
            elif git_url.remote.startswith("git://") or not await self._client.has_ssh_agent(
                _DEFAULT_AGENT
            ):
                yield GitCredentials()
            else:
                yield GitCredentials(agent=await self._serve_ssh_agent(stack))

    async def _get_http_authorization(self, url: str) -> str:
        """Return a download's Authorization header from the client's secrets, "" for none.

        Errors:  InvalidArgument (a malformed URL).
        """
        try:
            host = urlsplit(url).hostname
        except ValueError:
            raise InvalidArgument(f"invalid URL {redact_credentials(url)[:200]}") from None
        if token := await self._client.secret(f"HTTP_AUTH_TOKEN_{host}"):
            return f"Bearer {token.decode(errors='replace').strip()}"
        header = await self._client.secret(f"HTTP_AUTH_HEADER_{host}")
        return header.decode(errors="replace").strip() if header else ""

    async def _get_git_auth_header(self, host: str) -> str:
        """Build the header from the client's secrets; host-specific secrets take precedence."""
        for suffix in (f".{host.rpartition('@')[2]}", ""):
            header = await self._client.secret(_GIT_HEADER_SECRET + suffix)
            if header:
                return f"Authorization: {header.decode(errors='replace').strip()}"
            token = await self._client.secret(_GIT_TOKEN_SECRET + suffix)
            if token:
                pair = f"{_GIT_USER}:".encode() + token.strip()
                return f"Authorization: Basic {base64.b64encode(pair).decode()}"
        return ""

    async def _serve_ssh_agent(self, stack: AsyncExitStack) -> Path:
        """Return the path of a socket that forwards to the client's SSH agent."""
        pins, mount_id = self._env.pins, new_id()
        stack.push_async_callback(pins.release, mount_id)
        directory = await pins.create_mount_point(mount_id, 0)
        forward = partial(self._client.forward_ssh_agent, _DEFAULT_AGENT)
        listener = self._env.mounts.listen(directory, FilePermissions(mode=0o600), forward)
        return await stack.enter_async_context(listener)


def _create_internal_vertex(title: str) -> Vertex:
    return Vertex(id=compute_vertex_id(title), name=title)
