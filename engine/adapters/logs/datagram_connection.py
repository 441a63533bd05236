"""Messages to a log server, one in a datagram."""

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

from api.errors import Unavailable
from engine.core.logs.log_server import LogServer
from process.tasks import run_to_completion

log = structlog.get_logger(__name__)

_AT_ONCE = 1000
# A server that reads has room again within this time; for others no thread waits.
_BUSY_MS = 20
_FULL_S = 10.0
_SEALS = fcntl.F_SEAL_SHRINK | fcntl.F_SEAL_GROW | fcntl.F_SEAL_WRITE | fcntl.F_SEAL_SEAL


class DatagramConnection:
    """Implements `LogLink` for udp and unixgram; a message that fits no datagram is left out."""

    def __init__(
        self, server: LogServer, connected: socket.socket, lane: ThreadPoolExecutor
    ) -> None:
        self._server = server
        self._socket = connected
        self._lane = lane
        self._room = select.poll()
        self._room.register(connected, select.POLLOUT)

    @classmethod
    async def connect(cls, server: LogServer, lane: ThreadPoolExecutor) -> DatagramConnection:
        """Return a link that sends in the threads of `lane`. Errors: OSError."""
        if server.network == "unixgram":
            return cls(server, _socket(socket.AF_UNIX, server.path), lane)
        found = await asyncio.get_running_loop().getaddrinfo(
            server.host, server.port, type=socket.SOCK_DGRAM
        )
        family, _, _, _, address = found[0]
        return cls(server, _socket(family, address), lane)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all, taking out each one that was sent. Errors: Unavailable."""
        loop = asyncio.get_running_loop()
        try:
            while messages:
                filling = loop.run_in_executor(self._lane, self._fill, messages)
                if await run_to_completion(filling):
                    await self._writable()
        except OSError as error:
            reason = (error.strerror or "i/o timeout").lower()
            raise Unavailable(f"write {self._server}: {reason}") from error

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def _fill(self, messages: deque[bytes]) -> bool:
        """Send some; return whether the server's queue is full, and stays so."""
        for _ in range(min(len(messages), _AT_ONCE)):
            try:
                self._socket.send(messages[0])
            except BlockingIOError:
                if not self._room.poll(_BUSY_MS):
                    return True
                continue
            except OSError as error:
                # A unix socket may call a long message a lack of buffers.
                is_long = error.errno == errno.EMSGSIZE
                if not is_long and not (
                    self._server.accepts_memfd and error.errno == errno.ENOBUFS
                ):
                    raise
                self._send_long(messages[0])
            messages.popleft()
        return False

    def _send_long(self, message: bytes) -> None:
        if not self._server.accepts_memfd:
            log.warning("log.line_too_long", server=str(self._server), bytes=len(message))
            return
        file = os.memfd_create("log", os.MFD_CLOEXEC | os.MFD_ALLOW_SEALING)
        with os.fdopen(file, "wb", buffering=0) as content:
            content.write(message)
            fcntl.fcntl(file, fcntl.F_ADD_SEALS, _SEALS)
            rights = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [file]))
            self._socket.sendmsg([], [rights])

    async def _writable(self) -> None:
        """Wait until the server has read some. Errors: TimeoutError."""
        loop = asyncio.get_running_loop()
        ready = asyncio.Event()
        loop.add_writer(self._socket, ready.set)
        try:
            async with asyncio.timeout(_FULL_S):
                await ready.wait()
        finally:
            loop.remove_writer(self._socket)


def _socket(family: int, address: str | tuple[Any, ...]) -> socket.socket:
    made = socket.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    try:
        made.connect(address)
    except OSError:
        made.close()
        raise
    return made
