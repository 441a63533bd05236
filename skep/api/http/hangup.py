"""Distinguish a disconnected client from one that has only half-closed its connection."""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable


class HangupWatch:
    """Invokes a callback once, when the peer has closed both directions of a connection.

    After EOF, reading cannot detect a later disconnect. However, the kernel reports EPOLLHUP when
    the client closes a Unix socket or resets a TCP connection. The socket is registered in a
    separate epoll instance with an empty event mask, since EPOLLHUP is always reported, and the
    event loop waits for that instance to become readable.
    """

    def __init__(self, transport: asyncio.BaseTransport, on_hangup: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_hangup = on_hangup
        self._epoll = select.epoll()
        self._epoll.register(transport.get_extra_info("socket").fileno(), 0)
        self._loop.add_reader(self._epoll.fileno(), self._on_event)

    def _on_event(self) -> None:
        self.close()
        self._on_hangup()

    def close(self) -> None:
        """Stop watching. Idempotent."""
        if not self._epoll.closed:
            self._loop.remove_reader(self._epoll.fileno())
            self._epoll.close()
