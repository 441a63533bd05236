"""The clients of `POST /build`: their files come with a request, or through a session."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from engine.builder.buildkit.deferred import Trace
from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.ports.registry import Registry


class BuildSessions(Protocol):
    """Finds clients by session, and encodes progress for them."""

    async def client(self, session_id: str) -> BuildClient:
        """Return the client of a session; waits a moment for a late one. Errors: NotFound."""

    async def tracer(self) -> Trace:
        """Return an encoder of build progress in BuildKit's format."""


@dataclass(frozen=True, slots=True)
class FilesAndSession:
    """Fulfils `BuildClient` with the files of one and all else of the other."""

    files: BuildClient
    session: BuildClient

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Fulfil `BuildClient.read`."""
        return await self.files.read(name, paths)

    def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AbstractAsyncContextManager[Path]:
        """Fulfil `BuildClient.open_directory`."""
        return self.files.open_directory(wanted, progress)

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Fulfil `BuildClient.credentials`."""
        return await self.session.credentials(host) or await self.files.credentials(host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Fulfil `BuildClient.secret`."""
        return await self.session.secret(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Fulfil `BuildClient.has_ssh_agent`."""
        return await self.session.has_ssh_agent(agent_id)

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Fulfil `BuildClient.forward_ssh_agent`."""
        return await self.session.forward_ssh_agent(agent_id, reader)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Fulfil `BuildClient.send_tar`."""
        await self.session.send_tar(exporter, chunks)

    async def send_directory(self, exporter: int, root: Path, folder: str = "") -> None:
        """Fulfil `BuildClient.send_directory`."""
        await self.session.send_directory(exporter, root, folder)

    def content_store(self, name: str) -> Registry:
        """Fulfil `BuildClient.content_store`."""
        return self.session.content_store(name)
