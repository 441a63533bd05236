"""The `BuildClient` of a deploy's build: copies of its contexts, its secrets and credentials."""

from __future__ import annotations

import asyncio
import errno
from collections import deque
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final, NoReturn

from engine.builder.client import LocalFilesRequest, RegistryCredentials
from engine.builder.deploy.channel import BuildChannel
from engine.builder.deploy.context_copy import ContextCopy
from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft, NotFound, Unsupported
from skep.api.types.deploys.stack_builds import (
    BuildStart,
    CredentialsReply,
    CredentialsRequest,
    FileChunk,
    LocalContext,
    MissingFiles,
)
from skep.api.types.registry import AuthConfig
from skep.process.tasks import finish_in_thread
from skep.registry.core.auth import registry_domain
from skep.registry.port import Registry

DOCKERFILE_DIR: Final = "dockerfile"


class ContextIncomplete(InvalidArgument):
    """The build reads a path that the client has not selected, as an ONBUILD trigger may."""


async def receive_context(channel: BuildChannel, directory: Path, context: LocalContext) -> Path:
    """Update the copy of a context in a cache directory, and return the copy's root.

    Errors:  InvalidArgument, NoSpaceLeft, Internal, ConnectionError.
    """
    copy = ContextCopy(directory, context.Entries)
    try:
        try:
            await channel.send(MissingFiles(await finish_in_thread(copy.compare)))
            while not copy.is_complete:
                chunks = [(await channel.receive(FileChunk)).Data]
                while (chunk := channel.take_buffered(FileChunk)) is not None:
                    chunks.append(chunk.Data)
                await finish_in_thread(copy.write, chunks)
        finally:
            await finish_in_thread(copy.close)
    except ConnectionError:
        raise
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft("the copy of the build context") from error
        raise Internal(f"cannot write the build context: {error.strerror}") from error
    return copy.root


class DeployClient:
    """Implements `BuildClient`. The client has applied the ignore files, so none is served."""

    def __init__(self, channel: BuildChannel, start: BuildStart, roots: Mapping[str, Path]) -> None:
        self._channel = channel
        self._start = start
        self._roots = roots
        self._auths: dict[str, asyncio.Future[AuthConfig | None]] = {}
        self._unanswered: deque[asyncio.Future[AuthConfig | None]] = deque()
        self.needs_whole_context = False

    async def receive_replies(self) -> NoReturn:
        """Receive credentials until the client disconnects. Errors: as `BuildChannel.receive`."""
        while True:
            reply = await self._channel.receive(CredentialsReply, may_idle=True)
            if not self._unanswered:
                raise InvalidArgument("the client sent credentials that were not requested")
            self._unanswered.popleft().set_result(reply.Auth)

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Implement `BuildClient.read`."""
        if name != DOCKERFILE_DIR or self._start.Dockerfile is None:
            return {}
        return {self._start.Settings.Dockerfile: self._start.Dockerfile}

    @asynccontextmanager
    async def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Implement `BuildClient.open_directory`. Errors: NotFound, ContextIncomplete."""
        context = next((c for c in self._start.Contexts if c.Name == request.name), None)
        if context is None:
            raise NotFound(f"the client has sent no context {request.name!r}")
        prefixes = tuple(f"{path}/" for path in context.Paths)
        if prefixes and not all(f"{p}/".startswith(prefixes) for p in request.follow or [""]):
            self.needs_whole_context = True
            raise ContextIncomplete("the build reads files that the client has not sent")
        yield self._roots[request.name]

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Implement `BuildClient.credentials`. The client is asked once for each registry."""
        domain = registry_domain(host)
        if domain not in self._auths:
            self._auths[domain] = asyncio.get_running_loop().create_future()
            self._unanswered.append(self._auths[domain])
            await self._channel.send(CredentialsRequest(domain))
        auth = await asyncio.shield(self._auths[domain])
        if auth is None:
            return None
        if auth.identitytoken:
            return RegistryCredentials("", auth.identitytoken)
        return RegistryCredentials(auth.username, auth.password)

    async def secret(self, secret_id: str) -> bytes | None:
        """Implement `BuildClient.secret`."""
        return self._start.Secrets.get(secret_id)

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Implement `BuildClient.has_ssh_agent`. A deploy forwards no agents."""
        return False

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Implement `BuildClient.forward_ssh_agent`."""
        raise NotFound(f"no ssh agent {agent_id}")

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Implement `BuildClient.send_tar`."""
        raise Unsupported("a deploy's build exports only an image")

    async def send_directory(self, exporter: int, root: Path, subdir: str = "") -> None:
        """Implement `BuildClient.send_directory`."""
        raise Unsupported("a deploy's build exports only an image")

    def content_store(self, name: str) -> Registry:
        """Implement `BuildClient.content_store`."""
        raise Unsupported("a deploy's build cannot read the client's OCI layouts")
