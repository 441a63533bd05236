"""The client of a build, asked through its session."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

from api.errors import InvalidArgument, NotFound, SkepError, Unsupported
from engine.builder.buildkit.headers import encoded
from engine.builder.buildkit.http2.call import Call
from engine.builder.buildkit.receive_directory import receive_folder
from engine.builder.buildkit.send_directory import send_directory
from engine.builder.buildkit.session_auth import find_login
from engine.builder.buildkit.session_content_store import ClientStore
from engine.builder.buildkit.sessions import Session
from engine.builder.buildkit.small_files import read_files
from engine.builder.cache.directories import CacheDirectories
from engine.builder.client import BuildClient, LocalFilesRequest, RegistryCredentials
from engine.builder.plan.options import CONTEXT
from engine.ports.registry import Registry
from process.tasks import cancel
from protos.buildkit.secrets_pb2 import GetSecretRequest, GetSecretResponse
from protos.buildkit.session_pb2 import BytesMessage
from protos.buildkit.ssh_pb2 import CheckAgentRequest, CheckAgentResponse

_FILES = "/moby.filesync.v1.FileSync/DiffCopy"
_RESULTS = "/moby.filesync.v1.FileSend/DiffCopy"
_GIVE_SECRET = "/moby.buildkit.secrets.v1.Secrets/GetSecret"  # noqa: S105 a method
_CHECK_AGENT = "/moby.sshforward.v1.SSH/CheckAgent"
_AGENT = "/moby.sshforward.v1.SSH/ForwardAgent"
_UPLOAD = "/moby.upload.v1.Upload/Pull"
_SECRET_LIMIT_BYTES = 500 << 10
_PIECE_BYTES = 1 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class SessionClient:
    """Fulfils `BuildClient`.

    `uploaded` has the context if the client sent it as a tar. `others` are the sessions of folders
    that another session offers; `hints` tell folders of the same name apart.
    """

    session: Session
    cache_dirs: CacheDirectories
    uploaded: BuildClient | None = None
    others: Mapping[str, Session] = field(default_factory=dict)
    hints: Mapping[str, str] = field(default_factory=dict)

    async def read(self, name: str, paths: Sequence[str]) -> dict[str, bytes]:
        """Fulfil `BuildClient.read`."""
        if name == CONTEXT and self.uploaded:
            return await self.uploaded.read(name, paths)
        async with self._files(LocalFilesRequest(name, follow=paths)) as call:
            return await read_files(call, paths)

    @asynccontextmanager
    async def open_directory(
        self, wanted: LocalFilesRequest, progress: Callable[[int], None]
    ) -> AsyncIterator[Path]:
        """Fulfil `BuildClient.open_directory`."""
        if wanted.name == CONTEXT and self.uploaded:
            async with self.uploaded.open_directory(wanted, progress) as root:
                yield root
            return
        # Builds of one folder that read other parts of it have copies of their own: a copy has no
        # file that was not wanted, so that they would fetch theirs again and again.
        shared_key = self._session_of(wanted.name).shared_key
        names = (wanted.name, self.hints.get(wanted.name, ""), shared_key, *sorted(wanted.follow))
        key = "\0".join(names)
        async with self.cache_dirs.lease_local_copy(key) as root:
            async with self._files(wanted) as call:
                await receive_folder(call, root, progress)
            yield root

    async def credentials(self, host: str) -> RegistryCredentials | None:
        """Fulfil `BuildClient.credentials`."""
        return await find_login(self.session, host)

    async def secret(self, secret_id: str) -> bytes | None:
        """Fulfil `BuildClient.secret`."""
        if not self.session.offers(_GIVE_SECRET):
            return None
        try:
            found = await self.session.ask(
                _GIVE_SECRET, GetSecretRequest(ID=secret_id), GetSecretResponse
            )
        except (NotFound, Unsupported):
            return None
        if len(found.data) > _SECRET_LIMIT_BYTES:
            raise InvalidArgument(f"secret {secret_id} is larger than {_SECRET_LIMIT_BYTES} bytes")
        return found.data

    async def has_ssh_agent(self, agent_id: str) -> bool:
        """Fulfil `BuildClient.has_ssh_agent`."""
        if not self.session.offers(_CHECK_AGENT):
            return False
        try:
            await self.session.ask(_CHECK_AGENT, CheckAgentRequest(ID=agent_id), CheckAgentResponse)
        except SkepError:  # Clients tell it by an unspecific error.
            return False
        return True

    async def forward_ssh_agent(
        self, agent_id: str, reader: AsyncIterator[bytes]
    ) -> AsyncIterator[bytes]:
        """Fulfil `BuildClient.forward_ssh_agent`."""
        return self._forward(agent_id, reader)

    async def _forward(self, agent_id: str, reader: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        async with self.session.call(_AGENT, [("buildkit.ssh.id", agent_id)]) as call:
            feeding = asyncio.create_task(_feed(call, reader))
            try:
                while messages := await call.receive():
                    yield b"".join(BytesMessage.FromString(each).data for each in messages)
            finally:
                await cancel(feeding)

    async def send_tar(self, exporter: int, chunks: AsyncIterator[bytes]) -> None:
        """Fulfil `BuildClient.send_tar`."""
        async with self._results(exporter) as call:
            await _feed(call, chunks)
            while await call.receive():
                pass

    async def send_directory(self, exporter: int, root: Path, folder: str = "") -> None:
        """Fulfil `BuildClient.send_directory`."""
        async with self._results(exporter) as call:
            await send_directory(call, root, folder)

    def content_store(self, name: str) -> Registry:
        """Fulfil `BuildClient.content_store`."""
        return ClientStore(self.session, name)

    async def upload(self, path: str) -> AsyncIterator[bytes]:
        """Yield what the client got on its standard input. Errors: Unavailable."""
        headers = [("urlpath", path), ("urlhost", "buildkit-session")]
        async with self.session.call(_UPLOAD, headers) as call:
            while messages := await call.receive():
                for message in messages:
                    yield BytesMessage.FromString(message).data

    def _session_of(self, folder: str) -> Session:
        return self.others.get(folder, self.session)

    @asynccontextmanager
    async def _files(self, wanted: LocalFilesRequest) -> AsyncIterator[Call]:
        headers = [
            *encoded("dir-name", [wanted.name]),
            *encoded("followpaths", wanted.follow),
            *encoded("exclude-patterns", wanted.exclude),
        ]
        async with self._session_of(wanted.name).call(_FILES, headers) as call:
            yield call

    @asynccontextmanager
    async def _results(self, exporter: int) -> AsyncIterator[Call]:
        if not self.session.offers(_RESULTS):
            raise Unsupported("the client has no place for the result of the build")
        headers = [("buildkit-attachable-exporter-id", str(exporter))]
        async with self.session.call(_RESULTS, headers) as call:
            yield call


async def _feed(call: Call, chunks: AsyncIterator[bytes]) -> None:
    async for chunk in chunks:
        for at in range(0, len(chunk), _PIECE_BYTES):
            piece = BytesMessage(data=chunk[at : at + _PIECE_BYTES])
            await call.send(piece.SerializeToString())
    call.finish()
