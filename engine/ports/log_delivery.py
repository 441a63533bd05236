"""Sending logs to servers, and the memory of how far that went."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from engine.core.logs.log_server import LogServer


class LogConnection(Protocol):
    """A connection to a log server."""

    async def send(self, messages: deque[bytes]) -> None:
        """Send all, taking out each one that the server's side has.

        Errors:  Unavailable; what is left was not sent, or not wholly. The link is of no use then.
        """

    def close(self) -> None:
        """End the connection; what was sent still arrives."""


class LogDelivery(Protocol):
    """What it takes to send a container's log while it grows."""

    async def connect(self, servers: Sequence[LogServer]) -> LogConnection:
        """Return a link to the first server that answers. Errors: Unavailable, of the last one."""

    def watch_growth(self, log: Path) -> asyncio.Future[None]:
        """Return a future of the next growth or rotation; it may complete early.

        One at a time for a log; cancel it to stop waiting.
        """

    async def load_checkpoint(self, log: Path) -> bytes:
        """Return what `save_checkpoint` kept of this log, b"" for nothing."""

    async def save_checkpoint(self, log: Path, mark: bytes) -> None:
        """Keep a mark beside the log, whole or not at all. Errors: Internal."""
