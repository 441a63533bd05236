"""The clients of `POST /build`: their files come with a request, or through a session."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from engine.builder.buildkit.deferred import Trace
from engine.builder.client import BuildClient
from engine.builder.client import FilesWanted
from engine.builder.client import Login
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

    def folder(
        self, wanted: FilesWanted, progress: Callable[[int], None]
    ) -> AbstractAsyncContextManager[Path]:
        """Fulfil `BuildClient.folder`."""
        return self.files.folder(wanted, progress)

    async def login(self, host: str) -> Login | None:
        """Fulfil `BuildClient.login`."""
        return await self.session.login(host) or await self.files.login(host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Fulfil `BuildClient.secret`."""
        return await self.session.secret(secret_id)

    async def has_agent(self, agent_id: str) -> bool:
        """Fulfil `BuildClient.has_agent`."""
        return await self.session.has_agent(agent_id)

    async def agent(self, agent_id: str, reader: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        """Fulfil `BuildClient.agent`."""
        return await self.session.agent(agent_id, reader)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Fulfil `BuildClient.send_tar`."""
        await self.session.send_tar(exporter, chunks)

    async def send_folder(self, exporter: int, root: Path, folder: str = "") -> None:
        """Fulfil `BuildClient.send_folder`."""
        await self.session.send_folder(exporter, root, folder)

    def store(self, name: str) -> Registry:
        """Fulfil `BuildClient.store`."""
        return self.session.store(name)
