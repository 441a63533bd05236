"""Send messages to a log server, one per datagram."""

from __future__ import annotations

import array
import asyncio
import errno
import fcntl
import os
import select
import socket
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import structlog

from engine.logs.core.log_server import LogServer
from skep.api.errors import Unavailable
from skep.process import linux
from skep.process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_BATCH_SIZE = 1000
# How long a thread polls a full socket buffer; longer waits happen on the event loop.
_POLL_TIMEOUT_MS = 20
_WRITE_TIMEOUT_S = 10.0
_SEALS = linux.F_SEAL_SHRINK | linux.F_SEAL_GROW | linux.F_SEAL_WRITE | linux.F_SEAL_SEAL


class DatagramConnection:
    """Implements `LogConnection` for udp and unixgram; oversized messages are dropped."""

    def __init__(
        self, server: LogServer, sock: socket.socket, executor: ThreadPoolExecutor
    ) -> None:
        self._server = server
        self._socket = sock
        self._executor = executor
        self._poller = select.poll()
        self._poller.register(sock, select.POLLOUT)

    @classmethod
    async def connect(cls, server: LogServer, executor: ThreadPoolExecutor) -> DatagramConnection:
        """Return a connection that sends in the threads of `executor`. Errors: OSError."""
        if server.network == "unixgram":
            return cls(server, _open_socket(socket.AF_UNIX, server.path), executor)
        addresses = await asyncio.get_running_loop().getaddrinfo(
            server.host, server.port, type=socket.SOCK_DGRAM
        )
        family, _, _, _, address = addresses[0]
        return cls(server, _open_socket(family, address), executor)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all messages, removing each from the queue once it is sent.

        Errors:  Unavailable.
        """
        loop = asyncio.get_running_loop()
        try:
            while messages:
                batch = loop.run_in_executor(self._executor, self._send_batch, messages)
                if await run_to_completion(batch):
                    await self._wait_writable()
        except OSError as error:
            reason = (error.strerror or "i/o timeout").lower()
            raise Unavailable(f"write {self._server}: {reason}") from error

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def _send_batch(self, messages: deque[bytes]) -> bool:
        """Send a batch of messages; return whether the server's queue remains full."""
        for _ in range(min(len(messages), _BATCH_SIZE)):
            try:
                self._socket.send(messages[0])
            except BlockingIOError:
                if not self._poller.poll(_POLL_TIMEOUT_MS):
                    return True
                continue
            except OSError as error:
                # A unix socket may report an oversized message as ENOBUFS.
                is_oversized = error.errno == errno.EMSGSIZE
                if not is_oversized and not (
                    self._server.accepts_memfd and error.errno == errno.ENOBUFS
                ):
                    raise
                self._send_oversized(messages[0])
            messages.popleft()
        return False

    def _send_oversized(self, message: bytes) -> None:
        """Pass the message as a sealed memfd if the server is journald; otherwise drop it."""
        if not self._server.accepts_memfd:
            log.warning("log.line_too_long", server=str(self._server), bytes=len(message))
            return
        memfd = linux.memfd_create("log", linux.MFD_CLOEXEC | linux.MFD_ALLOW_SEALING)
        with os.fdopen(memfd, "wb", buffering=0) as file:
            file.write(message)
            fcntl.fcntl(memfd, linux.F_ADD_SEALS, _SEALS)
            rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [memfd]))
            self._socket.sendmsg([], [rights])

    async def _wait_writable(self) -> None:
        """Wait until the socket is writable. Errors: TimeoutError."""
        loop = asyncio.get_running_loop()
        ready = asyncio.Event()
        loop.add_writer(self._socket, ready.set)
        try:
            async with asyncio.timeout(_WRITE_TIMEOUT_S):
                await ready.wait()
        finally:
            loop.remove_writer(self._socket)


def _open_socket(family: int, address: str | tuple[Any, ...]) -> socket.socket:
    sock = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        sock.connect(address)
    except OSError:
        sock.close()
        raise
    return sock
