"""Provide the remote build context of `docker build URL`: a Git repository or a tar archive."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.options import CONTEXT, KEEP_GIT_DIR, ContextKind, is_enabled
from engine.builder.requests import BuildRequest
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.provider import SourceProvider
from skep.registry.port import Registry


class RemoteContext:
    """Wraps a `BuildClient`, and replaces its main context with the fetched remote files.

    As in BuildKit, `.dockerignore` does not apply to a remote context.
    """

    def __init__(self, client: BuildClient, provider: SourceProvider, tree: FileTree) -> None:
        self._client = client
        self._provider = provider
        self._tree = tree

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Read small files from a context; return contents by path, omitting missing files."""
        if name == CONTEXT:
            return await self._provider.read(self._tree, paths)
        return await self._client.read(name, paths)

    @asynccontextmanager
    async def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Yield a directory with the requested files."""
        if request.name == CONTEXT:
            yield self._tree.root
            return
        async with self._client.open_directory(request, progress) as root:
            yield root

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Return the client's credentials for a registry."""
        return await self._client.credentials(host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Return one of the client's secrets."""
        return await self._client.secret(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Return whether the client forwards this SSH agent."""
        return await self._client.has_ssh_agent(agent_id)

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Relay a connection to one of the client's SSH agents."""
        return await self._client.forward_ssh_agent(agent_id, reader)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Send a tar archive to the client."""
        await self._client.send_tar(exporter, chunks)

    async def send_directory(self, exporter: int, root: Path, subdir: str = "") -> None:
        """Send a directory's files to the client."""
        await self._client.send_directory(exporter, root, subdir)

    def content_store(self, name: str) -> Registry:
        """Return one of the client's content stores."""
        return self._client.content_store(name)


async def with_remote_context(
    request: BuildRequest, client: BuildClient, fetcher: SourceFetcher
) -> BuildClient:
    """Fetch the request's remote context, if any, and return a client that serves it.

    Errors:  as `SourceFetcher.fetch_context`.
    """
    if not request.context:
        return client
    tree = await fetcher.fetch_context(
        request.context,
        request.dockerfile,
        keep_git_dir=is_enabled(request.options.build_args, KEEP_GIT_DIR),
        owner="0:0" if request.options.context_kind is ContextKind.CLASSIC else "",
    )
    return RemoteContext(client, fetcher.provider, tree)
