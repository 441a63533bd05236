"""A fake build client, backed by directories and dictionaries."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from engine.builder.client import LocalFilesRequest, RegistryCredentials
from skep.api.errors import NotFound
from skep.registry.port import Registry


@dataclass
class FakeBuildClient:
    """Implements `BuildClient`. `agents` maps each SSH agent to its fixed response."""

    folders: dict[str, Path] = field(default_factory=dict)
    secrets: dict[str, bytes] = field(default_factory=dict)
    agents: dict[str, bytes] = field(default_factory=dict)
    tars: dict[int, bytes] = field(default_factory=dict)
    sent: dict[int, list[str]] = field(default_factory=dict)
    stores: dict[str, Registry] = field(default_factory=dict)
    open_count: int = 0

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Return small files of a local context."""
        files = {path: self.folders[name] / path for path in paths}
        return {path: file.read_bytes() for path, file in files.items() if file.is_file()}

    @asynccontextmanager
    async def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Yield the context's directory itself."""
        self.open_count += 1
        yield self.folders[request.name]

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Return no credentials."""
        return None

    async def secret(self, secret_id: str) -> bytes | None:
        """Return a secret."""
        return self.secrets.get(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Return whether there is such an agent."""
        return agent_id in self.agents

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Respond to each message with the agent's fixed response."""

        async def responses() -> AsyncIterator[bytes]:
            async for _ in reader:
                yield self.agents[agent_id]

        return responses()

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Record a tar."""
        self.tars[exporter] = b"".join([chunk async for chunk in chunks])

    async def send_directory(self, exporter: int, root: Path, subdir: str = "") -> None:
        """Record the names of the top-level entries, prefixed with `subdir`."""
        names = [os.path.join(subdir, name) for name in sorted(os.listdir(root))]
        self.sent[exporter] = [*(self.sent.get(exporter, []) if subdir else []), *names]

    def content_store(self, name: str) -> Registry:
        """Return a content store."""
        if name not in self.stores:
            raise NotFound(f"unknown store {name}")
        return self.stores[name]
