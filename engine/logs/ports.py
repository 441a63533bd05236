"""Interfaces to a container's log: read and rotate its files, and forward it to log servers."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol

from msgspec import Struct

from engine.logs.core.log_drivers import LineEncoder
from engine.logs.core.log_server import LogServer
from engine.logs.core.log_source import LogSource


class FilePosition(Struct, frozen=True, array_like=True):
    """A position in a log that stays valid across rotation: a file's inode, and an offset.

    start:  the file's first bytes, if known; used to detect inode reuse after the file has been
            compressed or deleted.
    """

    inode: int
    offset: int
    start: bytes = b""


class LogCursor(Protocol):
    """A reader of one container's log, which may grow and be rotated while it is read."""

    async def seek_tail(self, lines: int) -> None:
        """Seek to the start of the log's last `lines` lines."""

    async def seek(self, position: FilePosition) -> None:
        """Seek to a saved position, or to the oldest record if that file has been deleted."""

    @property
    def position(self) -> FilePosition | None:
        """The position of the next read; None before the first read."""

    async def read(self, render: Callable[[bytes], bytes], block_bytes: int = 0) -> bytes | None:
        """Read the next block and return `render(block)`; None if there is no new data yet.

        `block_bytes` is the maximum size of the block; if it is 0, a large default is used.
        `render` is called outside the event loop, never concurrently; its result may be b"".
        """

    async def wait_for_change(self, timeout_s: float | None) -> None:
        """Return once there may be more to read, after `wake`, or at the timeout."""

    def wake(self) -> None:
        """Interrupt the current or the next `wait_for_change`."""

    def close(self) -> None:
        """Close the files."""


class LogFiles(Protocol):
    """Opens container logs for reading."""

    async def open(self, path: Path, *, follow: bool) -> LogCursor:
        """Open a log at its oldest record, rotated files included; a missing log is empty.

        Set `follow` if the caller will use `wait_for_change` (`docker logs --follow`).
        """


class LogRotator(Protocol):
    """Rotates log files. The monitor (conmon) writes to `PATH`; `PATH.1` is the newest backup.

    A rotation has four steps: call `rotate`, make the monitor reopen its log, wait until
    `is_reopen_pending` is False, call `prune`. An interruption at any point loses no record, and
    `is_reopen_pending` shows where to resume.
    """

    def watch_next_write(self, path: Path) -> asyncio.Future[None]:
        """Return a cancellable future that completes when the log grows; it may complete early."""

    async def size(self, path: Path) -> int:
        """Return the size of the current log file in bytes, 0 if it does not exist."""

    async def rotate(self, path: Path) -> None:
        """Renumber the rotated files, and rename `PATH` to `PATH.1`. Errors: Internal."""

    async def is_reopen_pending(self, path: Path) -> bool:
        """Return whether a log was rotated and its monitor has not yet opened a new file."""

    async def prune(self, path: Path, keep: int, *, compress: bool) -> None:
        """Keep only the newest `keep` rotated files, optionally compressed. Errors: Internal."""

    async def finish(self, path: Path, max_files: int) -> None:
        """Complete a rotation that the monitor's exit interrupted. Errors: Internal."""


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
    """The receiver of one container's log: a remote log driver's servers, or a plugin."""

    def create_encoder(self, source: LogSource) -> LineEncoder:
        """Return the function that converts a line to messages."""

    def acquire(self) -> None:
        """Acquire the destination, which remains in use until `release` is called."""

    async def connect(self) -> LogConnection:
        """Open a new connection. Errors: Unavailable."""

    async def release(self) -> None:
        """Notify the destination that the log has ended, and release it. Failures are logged."""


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
