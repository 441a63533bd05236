"""Accept all waiting connections of a listening socket in each iteration of the event loop."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final

import structlog

log = structlog.get_logger(__name__)

BACKLOG: Final = 1024
_MAX_ACCEPTS_PER_ITERATION: Final = 128
_RETRY_S: Final = 0.5


class Acceptor:
    """Gives each new connection a protocol, until `close`.

    uvloop's server accepts one connection in each iteration. In a busy process a burst would then
    wait in the kernel's backlog, where nothing can refuse a request or prefer an urgent one.
    """

    def __init__(
        self, listening: socket.socket, create_protocol: Callable[[], asyncio.Protocol]
    ) -> None:
        self._listening = listening
        self._create_protocol = create_protocol
        self._loop = asyncio.get_running_loop()
        self._connecting: set[asyncio.Task[None]] = set()
        self._is_closed = False
        listening.settimeout(0)
        listening.listen(BACKLOG)
        self._resume()

    async def close(self) -> None:
        """Close the listening socket; return when each accepted connection has its protocol."""
        if not self._is_closed:
            self._is_closed = True
            self._loop.remove_reader(self._listening.fileno())
            self._listening.close()
        if self._connecting:
            await asyncio.wait(self._connecting)

    def _resume(self) -> None:
        if not self._is_closed:
            self._loop.add_reader(self._listening.fileno(), self._accept)

    def _accept(self) -> None:
        for _ in range(_MAX_ACCEPTS_PER_ITERATION):
            try:
                connection, _address = self._listening.accept()
            except (BlockingIOError, ConnectionError):
                return
            except OSError as error:
                # The process is out of files. The socket stays readable, so a retry now would spin.
                log.warning("api.accept_failed", error=error.strerror)
                self._loop.remove_reader(self._listening.fileno())
                self._loop.call_later(_RETRY_S, self._resume)
                return
            task = self._loop.create_task(self._connect(connection))
            self._connecting.add(task)
            task.add_done_callback(self._connecting.discard)

    async def _connect(self, connection: socket.socket) -> None:
        try:
            if connection.family != socket.AF_UNIX:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await self._loop.connect_accepted_socket(self._create_protocol, connection)
        except OSError:  # the client has reset the connection
            connection.close()
