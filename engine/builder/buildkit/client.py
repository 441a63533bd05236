"""A `BuildClient` that gets files, secrets and credentials from a BuildKit session over gRPC."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote

from engine.builder.buildkit.receive_files import read_files, receive_directory
from engine.builder.buildkit.send_directory import send_directory
from engine.builder.buildkit.session_auth import find_credentials
from engine.builder.buildkit.session_content_store import SessionContentStore
from engine.builder.buildkit.sessions import Session
from engine.builder.cache.directories import CacheDirectories
from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.builder.plan.options import CONTEXT
from protos.buildkit.secrets_pb2 import GetSecretRequest, GetSecretResponse
from protos.buildkit.session_pb2 import BytesMessage
from protos.buildkit.ssh_pb2 import CheckAgentRequest, CheckAgentResponse
from skep.api.errors import InvalidArgument, NotFound, SkepError, Unsupported
from skep.process.tasks import cancel
from skep.registry.port import Registry
from skep.transport.h2.call import Call

_FILE_SYNC = "/moby.filesync.v1.FileSync/DiffCopy"
_FILE_SEND = "/moby.filesync.v1.FileSend/DiffCopy"
_GET_SECRET = "/moby.buildkit.secrets.v1.Secrets/GetSecret"  # noqa: S105 not a secret
_CHECK_AGENT = "/moby.sshforward.v1.SSH/CheckAgent"
_FORWARD_AGENT = "/moby.sshforward.v1.SSH/ForwardAgent"
_UPLOAD = "/moby.upload.v1.Upload/Pull"
_SECRET_LIMIT_BYTES = 500 << 10
_CHUNK_BYTES = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionClient:
    """Implements `BuildClient` over a session.

    `uploaded_context` serves the build context if the client sent it as a tar archive.
    `other_sessions` maps the name of each local directory that `session` does not serve to the
    session that does. `shared_key_hints` maps a directory name to a cache key that distinguishes
    it from other directories with the same name.
    """

    session: Session
    cache_dirs: CacheDirectories
    uploaded_context: BuildClient | None = None
    other_sessions: Mapping[str, Session] = field(default_factory=dict)
    shared_key_hints: Mapping[str, str] = field(default_factory=dict)

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Implement `BuildClient.read`."""
        if name == CONTEXT and self.uploaded_context:
            return await self.uploaded_context.read(name, paths)
        async with self._open_file_sync(LocalFilesRequest(name, follow=paths)) as call:
            return await read_files(call, paths)

    @asynccontextmanager
    async def open_directory(
        self, request: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Implement `BuildClient.open_directory`."""
        if request.name == CONTEXT and self.uploaded_context:
            async with self.uploaded_context.open_directory(request, progress) as root:
                yield root
            return
        # Builds that read different parts of a directory get separate copies. A sync deletes the
        # files that were not requested, so builds that shared a copy would keep transferring them.
        shared_key = self._get_session(request.name).shared_key
        key_parts = (
            request.name,
            self.shared_key_hints.get(request.name, ""),
            shared_key,
            *sorted(request.follow),
        )
        key = "\0".join(key_parts)
        async with self.cache_dirs.lease_local_copy(key) as root:
            async with self._open_file_sync(request) as call:
                await receive_directory(call, root, progress)
            yield root

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Implement `BuildClient.credentials`."""
        return await find_credentials(self.session, host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Implement `BuildClient.secret`."""
        if not self.session.supports(_GET_SECRET):
            return None
        try:
            response = await self.session.call_unary(
                _GET_SECRET, GetSecretRequest(ID=secret_id), GetSecretResponse
            )
        except (NotFound, Unsupported):
            return None
        if len(response.data) > _SECRET_LIMIT_BYTES:
            raise InvalidArgument(f"secret {secret_id} is larger than {_SECRET_LIMIT_BYTES} bytes")
        return response.data

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Implement `BuildClient.has_ssh_agent`."""
        if not self.session.supports(_CHECK_AGENT):
            return False
        try:
            await self.session.call_unary(
                _CHECK_AGENT, CheckAgentRequest(ID=agent_id), CheckAgentResponse
            )
        except SkepError:  # clients report a missing agent with a generic error
            return False
        return True

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Implement `BuildClient.forward_ssh_agent`."""
        return self._forward_agent(agent_id, reader)

    async def _forward_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        async with self.session.call(_FORWARD_AGENT, [("buildkit.ssh.id", agent_id)]) as call:
            sender = asyncio.create_task(_send_chunks(call, reader))
            try:
                while messages := await call.receive():
                    yield b"".join(BytesMessage.FromString(message).data for message in messages)
            finally:
                await cancel(sender)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Implement `BuildClient.send_tar`."""
        async with self._open_file_send(exporter) as call:
            await _send_chunks(call, chunks)
            while await call.receive():
                pass

    async def send_directory(self, exporter: int, root: Path, subdirectory: str = "") -> None:
        """Implement `BuildClient.send_directory`."""
        async with self._open_file_send(exporter) as call:
            await send_directory(call, root, subdirectory)

    def content_store(self, name: str) -> Registry:
        """Implement `BuildClient.content_store`."""
        return SessionContentStore(self.session, name)

    async def pull_upload(self, path: str) -> AsyncIterator[bytes]:
        """Stream the build context that was piped to the client's stdin. Errors: Unavailable."""
        headers = [("urlpath", path), ("urlhost", "buildkit-session")]
        async with self.session.call(_UPLOAD, headers) as call:
            while messages := await call.receive():
                for message in messages:
                    yield BytesMessage.FromString(message).data

    def _get_session(self, name: str) -> Session:
        return self.other_sessions.get(name, self.session)

    @asynccontextmanager
    async def _open_file_sync(self, request: LocalFilesRequest) -> AsyncIterator[Call]:
        headers = [
            *_encode_headers("dir-name", [request.name]),
            *_encode_headers("followpaths", request.follow),
            *_encode_headers("exclude-patterns", request.exclude),
        ]
        async with self._get_session(request.name).call(_FILE_SYNC, headers) as call:
            yield call

    @asynccontextmanager
    async def _open_file_send(self, exporter: int) -> AsyncIterator[Call]:
        if not self.session.supports(_FILE_SEND):
            raise Unsupported("the client's session does not accept exported files")
        headers = [("buildkit-attachable-exporter-id", str(exporter))]
        async with self.session.call(_FILE_SEND, headers) as call:
            yield call


async def _send_chunks(call: Call, chunks: AsyncIterator[bytes]) -> None:
    async for chunk in chunks:
        for offset in range(0, len(chunk), _CHUNK_BYTES):
            message = BytesMessage(data=chunk[offset : offset + _CHUNK_BYTES])
            await call.send(message.SerializeToString())
    call.finish()


def _encode_headers(name: str, values: Sequence[str]) -> list[tuple[str, str]]:
    """Return one header per value.

    If a value is not printable ASCII, all values are percent-encoded, and the header
    `<name>-encoded` is added to tell the client.
    """
    if all(value.isascii() and value.isprintable() for value in values):
        return [(name, value) for value in values]
    return [(f"{name}-encoded", "1"), *((name, quote(value, safe="")) for value in values)]
