"""Files that steps read from elsewhere: here-documents, downloads, git repositories."""

from __future__ import annotations

import asyncio
import base64
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

from api.errors import InvalidArgument
from api.ids import new_id
from api.url_credentials import redact_credentials
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.fileops.file_tree import FileTree
from engine.builder.mounts import FileAccess
from engine.builder.plan.git_url import GitUrl, is_http_url, parse_git_url
from engine.builder.plan.steps import GitFiles, InlineFiles, RemoteFile
from engine.builder.progress.events import Vertex, VertexStatus
from engine.builder.progress.journal import ProgressJournal
from engine.builder.progress.report import report_step
from engine.builder.sources.provider import (
    DownloadProgress,
    GitCredentials,
    SourceLease,
    SourceProvider,
)

Elsewhere = InlineFiles | RemoteFile | GitFiles

_AGENT = "default"
_TOKEN, _HEADER = "GIT_AUTH_TOKEN", "GIT_AUTH_HEADER"
_USER = "x-access-token"  # as the token services of git servers want it


class SourceFetcher:
    """Each is fetched once, when a step first reads it, and lent until `close`.

    `digests` are of what came from other machines, by its address.
    """

    def __init__(self, env: BuildEnv, client: BuildClient, journal: ProgressJournal) -> None:
        self._env = env
        self._client = client
        self._journal = journal
        self._now_ns = env.clock.now_ns
        self._lent: dict[Elsewhere | str, SourceLease] = {}
        self._locks: dict[Elsewhere | str, asyncio.Lock] = {}
        self.digests: dict[str, str] = {}

    @property
    def port(self) -> SourceProvider:
        """What fetches them."""
        return self._env.sources

    async def tree(self, source: Elsewhere) -> FileTree:
        """Return the files of a source. Errors: those of `SourceProvider`."""
        address = "" if isinstance(source, InlineFiles) else source.url
        return await self._once(source, lambda: self._fetch(source), address)

    async def context(
        self, address: str, dockerfile: str, *, keeps_git_dir: bool = False, owner: str = ""
    ) -> FileTree:
        """Return the build context at a remote address; a Dockerfile alone gets that name.

        `owner` replaces the owners of an archive's files.
        """
        sources = self._env.sources
        if not is_http_url(address):
            return await self.tree(GitFiles(address, keep_git_dir=keeps_git_dir))

        async def fetch() -> SourceLease:
            title = "[internal] load remote build context"
            authorization = await self._authorization(address)
            return await self._receive(
                title,
                lambda progress: sources.context(
                    address, dockerfile, progress, authorization, owner=owner
                ),
            )

        return await self._once(f"{address} {dockerfile}", fetch, address)

    def close(self) -> None:
        """Give everything back."""
        while self._lent:
            self._lent.popitem()[1].release()

    async def _once(
        self, key: Elsewhere | str, fetch: Callable[[], Awaitable[SourceLease]], address: str
    ) -> FileTree:
        async with self._locks.setdefault(key, asyncio.Lock()):
            if key not in self._lent:
                self._lent[key] = await fetch()
                if digest := self._lent[key].digest:
                    self.digests[address] = digest
            return self._lent[key].tree

    async def _fetch(self, source: Elsewhere) -> SourceLease:
        sources = self._env.sources
        match source:
            case InlineFiles():
                return await sources.inline(source)
            case RemoteFile():
                authorization = await self._authorization(source.url)
                return await self._receive(
                    redact_credentials(source.url),
                    lambda shown: sources.download(source, shown, authorization),
                )
            case GitFiles():
                address = parse_git_url(
                    source.url, keeps_git_dir=source.keep_git_dir, checksum=source.checksum
                )
                title = f"[internal] load git source {redact_credentials(source.url)}"
                with report_step(self._journal, self._now_ns, _step(title)):
                    async with self._access(address) as access:
                        return await sources.clone(address, access)

    async def _receive(
        self, title: str, fetch: Callable[[DownloadProgress], Awaitable[SourceLease]]
    ) -> SourceLease:
        """Download something, and show how far it is."""
        step = _step(title)
        line = VertexStatus(id="downloading", step=step.id, started_ns=self._now_ns())

        def show(current: int, total: int) -> None:
            now = self._now_ns()
            ended = now if current == total else 0
            self._journal.add(
                VertexStatus(
                    id=line.id, step=line.step, current=current, total=total, at_ns=now,
                    started_ns=line.started_ns, completed_ns=ended,
                )
            )  # fmt: skip

        with report_step(self._journal, self._now_ns, step):
            return await fetch(show)

    @asynccontextmanager
    async def _access(self, address: GitUrl) -> AsyncIterator[GitCredentials]:
        """Lend what the client gives for a repository: its agent, or a secret."""
        async with AsyncExitStack() as undo:
            if address.remote.startswith(("http://", "https://")):
                yield GitCredentials(header=await self._header(urlsplit(address.remote).netloc))
            elif address.remote.startswith("git://") or not await self._client.has_ssh_agent(
                _AGENT
            ):
                yield GitCredentials()
            else:
                yield GitCredentials(agent=await self._agent(undo))

    async def _authorization(self, url: str) -> str:
        """Return the Authorization header that the client's secrets give a download, "" for none.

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

    async def _header(self, host: str) -> str:
        """Return the header that the client's secrets make, the host's own before others."""
        for suffix in (f".{host.rpartition('@')[2]}", ""):
            header = await self._client.secret(_HEADER + suffix)
            if header:
                return f"Authorization: {header.decode(errors='replace').strip()}"
            token = await self._client.secret(_TOKEN + suffix)
            if token:
                pair = f"{_USER}:".encode() + token.strip()
                return f"Authorization: Basic {base64.b64encode(pair).decode()}"
        return ""

    async def _agent(self, undo: AsyncExitStack) -> Path:
        """Return a socket behind which the client's ssh agent is."""
        pins, key = self._env.pins, new_id()
        undo.push_async_callback(pins.release, key)
        place = await pins.create_mount_point(key, 0)

        async def exchange(sent: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
            return await self._client.forward_ssh_agent(_AGENT, sent)

        listening = self._env.mounts.listen(place, FileAccess(mode=0o600), exchange)
        return await undo.enter_async_context(listening)


def _step(title: str) -> Vertex:
    return Vertex(id=f"sha256:{hashlib.sha256(title.encode()).hexdigest()}", name=title)
