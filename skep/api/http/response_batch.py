"""Send the responses to concurrent reads back to back.

A write wakes the client's process, which costs the server a quarter of a small request. A client
with several connections is still awake for the next response if that follows at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable


class ResponseBatch:
    """Defers the responses of a server until the end of the event loop's current round of work."""

    def __init__(self) -> None:
        self._request_count = 0  # since responses were last sent
        self._sends: list[Callable[[], None]] = []

    def count_request(self) -> None:
        """Record that a request has arrived."""
        self._request_count += 1

    def add(self, send: Callable[[], None]) -> None:
        """Send a response in the next iteration; at once if its request has arrived alone."""
        if self._request_count <= 1:
            self._request_count = 0
            send()
            return
        if not self._sends:
            asyncio.get_running_loop().call_soon(self.flush)
        self._sends.append(send)

    def flush(self) -> None:
        """Send the deferred responses."""
        sends, self._sends, self._request_count = self._sends, [], 0
        for send in sends:
            send()
