"""Accept a batch of a listening socket's pending connections in each event loop iteration."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from typing import Final

_MAX_ACCEPTS_PER_ITERATION: Final = 128
_RETRY_S: Final = 0.5


class AcceptLoop:
    """Passes each new connection to `on_connection` until `close` is called.

    uvloop's server accepts only one connection per iteration. In a busy process, a burst would then
    wait in the kernel's backlog, where requests can be neither rejected nor prioritized.

    on_error:  receives the error of a failed `accept`, usually file descriptor exhaustion.
    """

    def __init__(
        self,
        listener: socket.socket,
        on_connection: Callable[[socket.socket], None],
        on_error: Callable[[OSError], None],
    ) -> None:
        self._listener = listener
        self._on_connection = on_connection
        self._on_error = on_error
        self._loop = asyncio.get_running_loop()
        self._is_closed = False
        listener.settimeout(0)
        self._resume()

    def close(self) -> None:
        """Close the listening socket."""
        if not self._is_closed:
            self._is_closed = True
            self._loop.remove_reader(self._listener.fileno())
            self._listener.close()

    def _resume(self) -> None:
        if not self._is_closed:
            self._loop.add_reader(self._listener.fileno(), self._accept)

    def _accept(self) -> None:
        for _ in range(_MAX_ACCEPTS_PER_ITERATION):
            try:
                connection, _address = self._listener.accept()
            except (BlockingIOError, ConnectionError):
                return
            except OSError as error:
                # The socket stays readable, so a retry now would spin.
                self._loop.remove_reader(self._listener.fileno())
                self._loop.call_later(_RETRY_S, self._resume)
                self._on_error(error)
                return
            self._on_connection(connection)
