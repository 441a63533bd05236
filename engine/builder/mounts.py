"""Create the host files that back `RUN --mount=type=secret`, `type=ssh` and `type=cache`.

<data root>/build/folders/<name>/tree   a cache directory
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import structlog
from msgspec import Struct

from engine.adapters.trash import Trash
from engine.core.id_maps import IdMaps
from engine.images.adapters.disk_usage import measure_usage
from skep.api.errors import Internal, SkepError
from skep.process.linux import MS_NODEV, MS_NOEXEC, MS_NOSUID, mount
from skep.process.streams import send
from skep.process.tasks import finish_in_thread

log = structlog.get_logger(__name__)

_CHUNK_BYTES = 32 << 10
_TMPFS_FLAGS = MS_NOSUID | MS_NODEV | MS_NOEXEC
_AGENT_SOCKET_NAME = "agent"
_ConnectionHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


StreamForwarder = Callable[[AsyncIterator[bytes]], Awaitable[AsyncIterator[bytes]]]
"""Handles one socket connection: takes the received bytes, and returns the bytes to send."""


class FilePermissions(Struct, frozen=True):
    """The owner and permission bits of a file. The IDs are as seen inside the container."""

    uid: int = 0
    gid: int = 0
    mode: int = 0o755


class StepMounts:
    """Creates a step's secret files and SSH agent sockets, and persistent cache directories."""

    def __init__(self, data_root: Path, ids: IdMaps | None = None) -> None:
        self._id_maps = ids
        self._cache_dirs = data_root / "build" / "folders"
        self._trash = Trash(data_root / "build" / "trash")
        self._trash.sweep()

    async def write_secrets(
        self, directory: Path, secrets: Sequence[tuple[bytes, FilePermissions]]
    ) -> list[Path]:
        """Mount a tmpfs on an empty directory and write the secrets there, never to disk.

        Returns one path per secret. Errors: Internal.
        """
        try:
            return await finish_in_thread(self._write_secrets, directory, secrets)
        except OSError as error:
            raise Internal(f"cannot write secrets to tmpfs: {error.strerror}") from error

    @asynccontextmanager
    async def listen(
        self, directory: Path, permissions: FilePermissions, forward: StreamForwarder
    ) -> AsyncIterator[Path]:
        """Listen on a Unix socket in an empty directory, and yield the socket's path."""
        directory_fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            # Bind through /proc/self/fd: the real path may be too long for a socket address.
            server = await asyncio.start_unix_server(
                _create_handler(forward), f"/proc/self/fd/{directory_fd}/{_AGENT_SOCKET_NAME}"
            )
            try:
                self._set_permissions(directory / _AGENT_SOCKET_NAME, permissions)
                yield directory / _AGENT_SOCKET_NAME
            finally:
                server.close()
                (directory / _AGENT_SOCKET_NAME).unlink(missing_ok=True)  # Python 3.13 does it
        finally:
            os.close(directory_fd)

    async def create_cache_dir(self, name: str, permissions: FilePermissions) -> Path:
        """Create an empty cache directory. Errors: Internal."""
        path = self.cache_dir(name)
        try:
            path.parent.mkdir(mode=0o711, parents=True)
            path.mkdir(mode=0o700)
            self._set_permissions(path, permissions)
        except OSError as error:
            raise Internal(f"cannot create the cache directory {path}: {error.strerror}") from error
        return path

    def cache_dir(self, name: str) -> Path:
        """Return the path of a cache directory, whether it exists or not."""
        return self._cache_dirs / name / "tree"

    async def cache_dir_usage(self, name: str) -> int:
        """Return the total size of the files in a cache directory, in bytes."""
        return await asyncio.to_thread(measure_usage, self.cache_dir(name))

    async def remove_cache_dir(self, name: str) -> None:
        """Delete a cache directory, if it exists."""
        await finish_in_thread(self._trash.discard, self._cache_dirs / name)

    async def list_cache_dirs(self) -> set[str]:
        """Return the names of all cache directories."""
        try:
            return set(await asyncio.to_thread(os.listdir, self._cache_dirs))
        except FileNotFoundError:
            return set()

    def close(self) -> None:
        """Stop the background deletion thread."""
        self._trash.close()

    def _write_secrets(
        self, directory: Path, secrets: Sequence[tuple[bytes, FilePermissions]]
    ) -> list[Path]:
        try:
            mount("tmpfs", directory, "tmpfs", _TMPFS_FLAGS, "mode=700,noswap")
        except OSError as error:
            if error.errno != errno.EINVAL:  # kernels before 6.4 reject `noswap` with EINVAL
                raise
            mount("tmpfs", directory, "tmpfs", _TMPFS_FLAGS, "mode=700")
        paths = []
        for number, (content, permissions) in enumerate(secrets):
            path = directory / str(number)
            path.write_bytes(content)
            self._set_permissions(path, permissions)
            paths.append(path)
        return paths

    def _set_permissions(self, path: Path, permissions: FilePermissions) -> None:
        owner = permissions.uid, permissions.gid
        os.chown(path, *(self._id_maps.to_host(*owner) if self._id_maps else owner))
        path.chmod(permissions.mode)


def _create_handler(forward: StreamForwarder) -> _ConnectionHandler:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async for chunk in await forward(_read_chunks(reader)):
                await send(writer, chunk)
        except (OSError, SkepError) as error:
            log.info("build.agent_connection_lost", reason=str(error))
        finally:
            writer.close()

    return handle


async def _read_chunks(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    while chunk := await reader.read(_CHUNK_BYTES):
        yield chunk
