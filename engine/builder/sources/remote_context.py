"""A build context that the client names instead of sending it: `docker build URL`."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.builder.fileops.file_tree import FileTree
from engine.builder.plan.builtin_args import KEEP_GIT_DIR, is_enabled
from engine.builder.plan.options import CONTEXT, ContextKind
from engine.builder.requests import BuildRequest
from engine.builder.sources.fetch import SourceFetcher
from engine.builder.sources.provider import SourceProvider
from engine.ports.registry import Registry


class RemoteContext:
    """Implements `BuildClient`: its folder `context` is the remote one, all else is the client's.

    Files that an ignore file names are there as well, as with BuildKit.
    """

    def __init__(self, client: BuildClient, sources: SourceProvider, tree: FileTree) -> None:
        self._client = client
        self._sources = sources
        self._tree = tree

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Return small files of a folder by path; those that are missing are left out."""
        if name == CONTEXT:
            return await self._sources.read(self._tree, paths)
        return await self._client.read(name, paths)

    @asynccontextmanager
    async def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Lend a directory that holds the wanted files."""
        if wanted.name == CONTEXT:
            yield self._tree.root
            return
        async with self._client.open_directory(wanted, progress) as root:
            yield root

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Return the client's login for a registry."""
        return await self._client.credentials(host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Return a secret of the client."""
        return await self._client.secret(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Return whether the client forwards this ssh agent."""
        return await self._client.has_ssh_agent(agent_id)

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Exchange bytes with an ssh agent of the client."""
        return await self._client.forward_ssh_agent(agent_id, reader)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Send a tar to the client."""
        await self._client.send_tar(exporter, chunks)

    async def send_directory(self, exporter: int, root: Path, folder: str = "") -> None:
        """Send a directory's files to the client."""
        await self._client.send_directory(exporter, root, folder)

    def content_store(self, name: str) -> Registry:
        """Return a folder of the client that holds blobs."""
        return self._client.content_store(name)


async def with_remote_context(
    request: BuildRequest, client: BuildClient, sources: SourceFetcher
) -> BuildClient:
    """Return the client, with the remote context that it names, if any, as one of its folders.

    Errors:  those of `SourceFetcher.context`.
    """
    if not request.context:
        return client
    tree = await sources.context(
        request.context,
        request.dockerfile,
        keeps_git_dir=is_enabled(request.options.build_args, KEEP_GIT_DIR),
        owner="0:0" if request.options.context_kind is ContextKind.CLASSIC else "",
    )
    return RemoteContext(client, sources.port, tree)
