"""Distinguish a disconnected client from one that has only half-closed its connection."""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable


class HangupWatch:
    """Calls back once when both directions of a connection are shut.

    After a client's end of stream, reading shows nothing more. But the kernel reports a hang-up
    when the client closes a unix socket, or resets a TCP connection. The file descriptor is in an
    epoll of its own without any requested event, since hang-ups are always reported; the event loop
    waits until that epoll is readable.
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
