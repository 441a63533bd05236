"""Start the archive worker (`engine/adapters/trees/worker.py`), and exchange tars with it.

asyncio's subprocesses are not used: their fork blocks the event loop for 10 ms, and their streams
add two extra copies of the data.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
from collections.abc import AsyncIterator, Sequence

from engine.adapters.worker_launcher import parse_worker_error, worker_command
from engine.runtime.adapters import pidfd
from skep.api.errors import Internal
from skep.process import linux
from skep.process.tasks import run_to_completion

_SOCKET_BUFFER_BYTES = 1 << 20
_READ_BYTES = 256 << 10
_MAX_ERROR_BYTES = 1 << 16
_KILL_TIMEOUT_S = 10.0


class ArchiveWorker:
    """A running worker, whose stdin and stdout are one socket. It must be closed."""

    def __init__(
        self, *arguments: str, descriptors: Sequence[int] = (), output: int | None = None
    ) -> None:
        """Start a worker that inherits `descriptors`; `output` replaces its stdout.

        Errors:  Internal.
        """
        try:
            with contextlib.ExitStack() as resources:
                self._socket, peer = socket.socketpair()
                resources.enter_context(self._socket)
                with peer:
                    for end in (self._socket, peer):
                        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SOCKET_BUFFER_BYTES)
                    self._stderr = linux.memfd_create("skep-worker-errors")
                    resources.callback(os.close, self._stderr)
                    self._process = subprocess.Popen(
                        worker_command("archive", *arguments),
                        stdin=peer.fileno(),
                        stdout=peer.fileno() if output is None else output,
                        stderr=self._stderr,
                        pass_fds=descriptors,
                    )
                self._pidfd = linux.pidfd_open(self._process.pid)
                resources.callback(os.close, self._pidfd)
                self._resources = resources.pop_all()
        except OSError as error:
            raise Internal(f"cannot start the archive worker: {error}") from error
        self._socket.settimeout(0)
        self._loop = asyncio.get_running_loop()

    async def read(self) -> bytes:
        """Return the next chunk of the worker's output, or b"" at EOF."""
        return await self._loop.sock_recv(self._socket, _READ_BYTES)

    async def write_all(self, chunks: AsyncIterator[bytes]) -> None:
        """Send the worker's whole input. If the worker exits early, `wait` returns the error."""
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            async for chunk in chunks:
                await self._loop.sock_sendall(self._socket, chunk)
        self._socket.shutdown(socket.SHUT_WR)

    async def wait(self) -> str | None:
        """Wait for the worker to exit; return its error, or None on success."""
        await pidfd.wait_for_exit(self._pidfd)
        if self._process.wait() == 0:
            return None
        return parse_worker_error(os.pread(self._stderr, _MAX_ERROR_BYTES, 0)).strip()

    async def aclose(self) -> None:
        """Kill the worker unless it has exited, and release its descriptors. Idempotent."""
        with self._resources:
            if self._socket.fileno() >= 0 and self._process.poll() is None:
                await run_to_completion(self._kill())

    async def _kill(self) -> None:
        self._process.kill()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_KILL_TIMEOUT_S):
                await self.wait()
