"""Secrets in memory, sockets and cache directories for the commands of builds.

<data root>/build/folders/<name>/tree   a cache directory
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import structlog

from api.errors import Internal, SkepError
from engine.adapters.images.disk_usage import usage_of
from engine.adapters.trash import Trash
from engine.core.runtime.id_maps import IdMaps
from process.linux import MS_NODEV, MS_NOEXEC, MS_NOSUID, mount
from process.streams import send
from process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_CHUNK = 32 << 10
_SAFE = MS_NOSUID | MS_NODEV | MS_NOEXEC
_SOCKET = "agent"
_Answer = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


Exchange = Callable[[AsyncIterator[bytes]], Awaitable[AsyncIterator[bytes]]]
"""Handles one socket connection: takes the received bytes, and returns the bytes to send."""


@dataclass(frozen=True, slots=True)
class FileAccess:
    """Owner and permission bits, with ids as inside containers."""

    uid: int = 0
    gid: int = 0
    mode: int = 0o755


class StepMounts:
    """Fulfils `StepMounts`."""

    def __init__(self, data_root: Path, ids: IdMaps | None = None) -> None:
        self._ids = ids
        self._folders = data_root / "build" / "folders"
        self._trash = Trash(data_root / "build" / "trash")
        self._trash.sweep()

    async def write_secrets(
        self, place: Path, secrets: Sequence[tuple[bytes, FileAccess]]
    ) -> list[Path]:
        """Mount memory on an empty directory and write secrets there, nowhere else."""
        try:
            return await finish_in_thread(self._hide, place, secrets)
        except OSError as error:
            raise Internal(f"cannot keep secrets in memory: {error.strerror}") from error

    @asynccontextmanager
    async def listen(
        self, place: Path, access: FileAccess, exchange: Exchange
    ) -> AsyncIterator[Path]:
        """Answer connections to a unix socket in an empty directory; lend its path."""
        directory = os.open(place, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            # The descriptor's own entry: the path itself may be too long for a socket's address.
            server = await asyncio.start_unix_server(
                _answering(exchange), f"/proc/self/fd/{directory}/{_SOCKET}"
            )
            try:
                self._grant(place / _SOCKET, access)
                yield place / _SOCKET
            finally:
                server.close()
                (place / _SOCKET).unlink()
        finally:
            os.close(directory)

    async def create_cache_dir(self, name: str, access: FileAccess) -> Path:
        """Make an empty cache directory."""
        path = self.cache_dir(name)
        try:
            path.parent.mkdir(mode=0o711, parents=True)
            path.mkdir(mode=0o700)
            self._grant(path, access)
        except OSError as error:
            raise Internal(f"cannot make the cache directory {path}: {error.strerror}") from error
        return path

    def cache_dir(self, name: str) -> Path:
        """Return where a cache directory is, or would be."""
        return self._folders / name / "tree"

    async def cache_dir_usage(self, name: str) -> int:
        """Return the bytes of the files in a cache directory."""
        return await asyncio.to_thread(usage_of, self.cache_dir(name))

    async def remove_cache_dir(self, name: str) -> None:
        """Delete a cache directory; fine if gone."""
        await finish_in_thread(self._trash.discard, self._folders / name)

    async def list_cache_dirs(self) -> set[str]:
        """Return the names of all cache directories."""
        try:
            return set(await asyncio.to_thread(os.listdir, self._folders))
        except FileNotFoundError:
            return set()

    def close(self) -> None:
        """Stop the thread that deletes."""
        self._trash.close()

    def _hide(self, place: Path, secrets: Sequence[tuple[bytes, FileAccess]]) -> list[Path]:
        try:
            mount("tmpfs", place, "tmpfs", _SAFE, "mode=700,noswap")
        except OSError as error:
            if error.errno != errno.EINVAL:  # kernels before 6.4
                raise
            mount("tmpfs", place, "tmpfs", _SAFE, "mode=700")
        paths = []
        for number, (content, access) in enumerate(secrets):
            path = place / str(number)
            path.write_bytes(content)
            self._grant(path, access)
            paths.append(path)
        return paths

    def _grant(self, path: Path, access: FileAccess) -> None:
        owner = access.uid, access.gid
        os.chown(path, *(self._ids.to_host(*owner) if self._ids else owner))
        path.chmod(access.mode)


def _answering(exchange: Exchange) -> _Answer:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async for chunk in await exchange(_chunks(reader)):
                await send(writer, chunk)
        except (OSError, SkepError) as error:
            log.info("build.agent_connection_lost", reason=str(error))
        finally:
            writer.close()

    return answer


async def _chunks(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    while chunk := await reader.read(_CHUNK):
        yield chunk
