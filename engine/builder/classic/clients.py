"""Connect `POST /build` to BuildKit sessions, which provide its secrets and credentials."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.builder.env import BuildEnv
from skep.registry.port import Registry


class BuildSessions(Protocol):
    """Gives `POST /build` access to BuildKit sessions."""

    async def get_client(self, env: BuildEnv, user: str, session_id: str) -> BuildClient:
        """Return the client of a user's session, waiting briefly for it. Errors: NotFound."""


@dataclass(frozen=True, slots=True)
class UploadWithSession:
    """A `BuildClient` that reads the context from an uploaded tar archive.

    Secrets, SSH agents, credentials and exports go through a BuildKit session.
    """

    files: BuildClient
    session: BuildClient

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Implement `BuildClient.read`."""
        return await self.files.read(name, paths)

    def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AbstractAsyncContextManager[Path]:
        """Implement `BuildClient.open_directory`."""
        return self.files.open_directory(request, progress)

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Implement `BuildClient.credentials`."""
        return await self.session.credentials(host) or await self.files.credentials(host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Implement `BuildClient.secret`."""
        return await self.session.secret(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Implement `BuildClient.has_ssh_agent`."""
        return await self.session.has_ssh_agent(agent_id)

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Implement `BuildClient.forward_ssh_agent`."""
        return await self.session.forward_ssh_agent(agent_id, reader)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Implement `BuildClient.send_tar`."""
        await self.session.send_tar(exporter, chunks)

    async def send_directory(self, exporter: int, root: Path, subdirectory: str = "") -> None:
        """Implement `BuildClient.send_directory`."""
        await self.session.send_directory(exporter, root, subdirectory)

    def content_store(self, name: str) -> Registry:
        """Implement `BuildClient.content_store`."""
        return self.session.content_store(name)
