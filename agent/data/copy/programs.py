"""Run find and rsync on a volume, and relay rsync's connection."""

from __future__ import annotations

import asyncio
import socket
from asyncio.subprocess import DEVNULL, Process
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

import structlog

from agent.data.copy.core.listing import FIND_COMMAND
from agent.data.copy.core.rsync import (
    RsyncRun,
    build_client_command,
    build_server_config,
    find_error,
)
from agent.data.sandbox.process import VOLUME_PATH, VolumeMount, run_in_sandbox
from agent.peers.wire import write_bytes
from skep.api.errors import Internal
from skep.process.tasks import cancel, wait_first

log = structlog.get_logger(__name__)

CHUNK_BYTES: Final = 1 << 20

_CONFIG_PATH: Final = "/rsyncd.conf"
_MAX_ERROR_BYTES: Final = 1 << 20
_MAX_REASON_LENGTH: Final = 500


class Relay:
    """Carries rsync's protocol between a peer's connection and a local rsync."""

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        silence_timeout_s: float,
        on_received: Callable[[int], None] = lambda _: None,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._timeout_s = silence_timeout_s
        self._on_received = on_received

    async def run(self, local: socket.socket) -> None:
        """Relay until the local rsync has exited. Errors: OSError, if the peer's link fails."""
        local.setblocking(False)  # noqa: FBT003 - positional only
        await wait_first(self._send(local), self._receive(local))

    async def _send(self, local: socket.socket) -> None:
        while data := await _read_socket(local):
            with suppress(ConnectionError):  # `_receive` first passes on the peer's last words
                await write_bytes(self._writer, data)

    async def _receive(self, local: socket.socket) -> None:
        while data := await self._read_peer():
            self._on_received(len(data))
            with suppress(ConnectionError):  # rsync has exited, and its stderr has the reason
                await asyncio.get_running_loop().sock_sendall(local, data)
        local.shutdown(socket.SHUT_WR)  # rsync knows whether the end has come too early
        await asyncio.sleep(self._timeout_s)
        raise TimeoutError

    async def _read_peer(self) -> bytes:
        async with asyncio.timeout(self._timeout_s):
            with suppress(ConnectionError):
                return await self._reader.read(CHUNK_BYTES)
        return b""


async def list_files(
    volume: VolumeMount, write: Callable[[bytes], Awaitable[None]], *, is_live: bool
) -> None:
    """Write a listing of a volume. A live one may lack entries. Errors: Internal, Unsupported."""

    async def copy_output(process: Process) -> bool:
        has_output = False
        while process.stdout and (chunk := await process.stdout.read(CHUNK_BYTES)):
            has_output = True
            await write(chunk)
        return has_output

    async with run_in_sandbox(FIND_COMMAND, volume, is_isolated=True) as process:
        stderr = asyncio.create_task(_read_stderr(process))
        try:
            has_output = await copy_output(process)
            reason, exit_code = await stderr, await process.wait()
        finally:
            await cancel(stderr)
    if exit_code and not (is_live and has_output and exit_code == 1):
        raise Internal(f"cannot list the volume's files: {reason[:_MAX_REASON_LENGTH].strip()}")


async def send_files(volume: VolumeMount, relay: Relay) -> None:
    """Run an rsync server that only sends. It reports most errors to its client."""
    ours, theirs = _create_socket_pair()
    with ours, theirs:
        async with run_in_sandbox(
            ["rsync", "--server", "--daemon", f"--config={_CONFIG_PATH}", "."],
            volume,
            is_isolated=True,
            stdin=theirs.fileno(),
            stdout=theirs.fileno(),
            files={_CONFIG_PATH: build_server_config(VOLUME_PATH)},
        ) as process:
            theirs.close()
            await relay.run(ours)
            reason, exit_code = await _read_stderr(process), await process.wait()
    if reason:
        log.info("volumes.rsync_failed", exit_code=exit_code, error=reason[:_MAX_REASON_LENGTH])


async def receive_files(
    volume: VolumeMount, relay: Relay, run: RsyncRun, paths_fd: int, *, is_live: bool
) -> None:
    """Run rsync as the client of a relay.

    Errors:  NoSpaceLeft, Internal, Unavailable, Unsupported; OSError if the peer's link fails.
    """
    ours, theirs = _create_socket_pair()
    with ours, theirs:
        async with run_in_sandbox(
            build_client_command(run),
            volume,
            is_isolated=True,
            stdin=paths_fd,
            stdout=DEVNULL,
            channel_fd=theirs.fileno(),
        ) as process:
            theirs.close()
            stderr = asyncio.create_task(_read_stderr(process))
            try:
                await relay.run(ours)
                reason, exit_code = await stderr, await process.wait()
            finally:
                await cancel(stderr)
    if error := find_error(exit_code, reason, is_live=is_live):
        raise error


def _create_socket_pair() -> tuple[socket.socket, socket.socket]:
    pair = socket.socketpair()
    for end in pair:
        end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, CHUNK_BYTES)
    return pair


async def _read_socket(local: socket.socket) -> bytes:
    with suppress(ConnectionError):
        return await asyncio.get_running_loop().sock_recv(local, CHUNK_BYTES)
    return b""


async def _read_stderr(process: Process) -> str:
    """Return the end of a process's stderr."""
    text = b""
    while process.stderr and (chunk := await process.stderr.read(CHUNK_BYTES)):
        text = (text + chunk)[-_MAX_ERROR_BYTES:]
    return text.decode(errors="replace")
