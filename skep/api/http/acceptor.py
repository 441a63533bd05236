"""Accept connections on a listening socket, and hand them to the HTTP protocol."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final

import structlog

from skep.process.accept_loop import AcceptLoop

log = structlog.get_logger(__name__)

BACKLOG: Final = 1024


class Acceptor:
    """Creates a protocol instance for each accepted connection, until `close` is called."""

    def __init__(
        self, listening: socket.socket, create_protocol: Callable[[], asyncio.Protocol]
    ) -> None:
        self._create_protocol = create_protocol
        self._loop = asyncio.get_running_loop()
        self._connecting: set[asyncio.Task[None]] = set()
        listening.listen(BACKLOG)
        self._accept_loop = AcceptLoop(listening, self._on_connection, _log_error)

    async def close(self) -> None:
        """Close the listening socket; wait until all accepted connections are set up."""
        self._accept_loop.close()
        if self._connecting:
            await asyncio.wait(self._connecting)

    def _on_connection(self, connection: socket.socket) -> None:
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


def _log_error(error: OSError) -> None:
    log.warning("api.accept_failed", error=error.strerror)
