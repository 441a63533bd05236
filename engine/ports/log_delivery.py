"""Forward logs to remote log servers, and checkpoint how much was sent."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from engine.core.logs.log_drivers import LineEncoder
from engine.core.logs.log_server import LogServer
from engine.core.logs.log_source import LogSource


class LogConnection(Protocol):
    """A connection to a log server."""

    async def send(self, messages: deque[bytes]) -> None:
        """Send all messages, removing each from the queue once it is delivered.

        Errors:  Unavailable; the remaining messages were not sent completely, and the connection
                 can no longer be used.
        """

    def close(self) -> None:
        """Close the connection; messages that were already sent still arrive."""


class LogDestination(Protocol):
    """The receiver of one container's log: the servers of a remote driver, or a plugin."""

    def create_encoder(self, source: LogSource) -> LineEncoder:
        """Return the function that converts a line to messages."""

    def acquire(self) -> None:
        """Mark the destination as used."""

    async def connect(self) -> LogConnection:
        """Open a new connection. Errors: Unavailable."""

    async def release(self) -> None:
        """Report the end of the log, and undo `acquire`. Failures are logged."""


class LogDelivery(Protocol):
    """The connections, notifications and checkpoints needed to forward a growing log."""

    async def connect(self, servers: Sequence[LogServer]) -> LogConnection:
        """Connect to the first reachable server. Errors: Unavailable, with the last failure."""

    def watch_next_write(self, log: Path) -> asyncio.Future[None]:
        """Return a future that completes when the log grows or rotates. It may complete spuriously.

        Each log can have only one such future; cancel it to stop waiting.
        """

    async def load_checkpoint(self, log: Path) -> bytes:
        """Return the log's saved checkpoint, or b"" if there is none."""

    async def save_checkpoint(self, log: Path, checkpoint: bytes) -> None:
        """Atomically save a checkpoint in the log's directory. Errors: Internal."""
