"""Serve limited sockets: per-task Unix sockets that expose a restricted part of the Engine API.

Only root can enter their directory. Each socket is world-writable, so that any user in the
container that mounts it can connect.
"""

from __future__ import annotations

import asyncio
import os
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from starlette.types import ASGIApp

from engine.runtime.core.docker_paths import LIMITED_SOCKET_SUFFIX
from skep.api.access.principal import Principal
from skep.api.errors import Internal
from skep.api.http.app import build_default_headers
from skep.api.http.limited_socket_server import LimitedSocketServer
from skep.process.tasks import finish_in_thread
from skep.process.version import installed_version

_SOCKET_MODE: Final = 0o666


class LimitedSockets:
    """Implements `TaskSockets` in `<exec root>/sockets`."""

    def __init__(self, directory: Path, app: ASGIApp) -> None:
        self._directory = directory
        self._app = app
        self._servers: dict[str, LimitedSocketServer] = {}

    async def open(self, task_id: str, principal: Principal) -> str:
        """Serve a task's socket."""
        path = self._get_socket_path(task_id)
        if task_id not in self._servers:
            with ExitStack() as on_failure:
                try:
                    sock = on_failure.enter_context(socket.socket(socket.AF_UNIX))
                    await finish_in_thread(lambda: _bind(sock, path))
                    headers = build_default_headers(installed_version())
                    server = LimitedSocketServer(self._app, sock, headers, principal)
                    await server.start()
                except OSError as error:
                    raise Internal(f"cannot create the task's socket: {error.strerror}") from error
                on_failure.pop_all()
            self._servers[task_id] = server
        return str(path)

    async def close(self, task_id: str) -> None:
        """Close a task's socket."""
        if (server := self._servers.pop(task_id, None)) is not None:
            await asyncio.shield(server.abort())
        await asyncio.to_thread(_delete, self._get_socket_path(task_id))

    async def close_all(self) -> None:
        """Close all sockets."""
        paths = await asyncio.to_thread(lambda: list(self._directory.glob("*")))
        for task_id in {*self._servers, *(path.stem for path in paths)}:
            await self.close(task_id)

    def _get_socket_path(self, task_id: str) -> Path:
        return self._directory / f"{task_id}{LIMITED_SOCKET_SUFFIX}"


def _bind(sock: socket.socket, path: Path) -> None:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    directory_fd = os.open(path.parent, os.O_PATH | os.O_CLOEXEC)
    try:
        # Bind through /proc: socket paths are limited to 107 bytes; the exec root may be longer.
        sock.bind(f"/proc/self/fd/{directory_fd}/{path.name}")
    finally:
        os.close(directory_fd)
    path.chmod(_SOCKET_MODE)


def _delete(path: Path) -> None:
    with suppress(OSError):  # a leftover socket file is harmless: nothing listens on it
        path.unlink()
