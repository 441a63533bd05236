"""The FIFO from which a plugin reads a container's log messages.

The pipe holds a single page, so it is writable only when it is empty. The writer thus knows which
messages the plugin has read, and no unread message is lost if the plugin crashes.
Source:  pipe(7).
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import select
import termios
from collections import deque
from pathlib import Path

from engine.ports.plugins import PluginUnavailable
from skep.process.clock import Clock
from skep.process.tasks import wait_first

_READ_TIMEOUT_S = 30.0
# A plugin may open the FIFO after it has responded to `StartLogging`.
_OPEN_POLL_S = 0.05
_MAX_OPEN_POLLS = 100


class FifoConnection:
    """Implements `LogConnection`."""

    def __init__(self, plugin_name: str, clock: Clock) -> None:
        self._plugin_name = plugin_name
        self._clock = clock
        self._fd = -1
        self._open_polls_left = _MAX_OPEN_POLLS

    def create(self, path: Path) -> None:
        """Create and open the FIFO; this blocks. Errors: OSError."""
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        os.mkfifo(path, 0o700)
        # The write end can only be opened while a reader exists. Close our reader afterwards, or
        # we could not detect that the plugin has crashed.
        reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
        try:
            self._fd = os.open(path, os.O_WRONLY | os.O_NONBLOCK | os.O_NOFOLLOW)
            fcntl.fcntl(self._fd, fcntl.F_SETPIPE_SZ, select.PIPE_BUF)
        finally:
            os.close(reader)

    async def send(self, messages: deque[bytes]) -> None:
        """Send all messages, removing each once it is read. Errors: PluginUnavailable."""
        try:
            while messages:
                batch = _select_batch(messages)
                data = b"".join(batch)
                while data:
                    data = data[await self._write(data) :]
                    await self._wait_until_read()
                for _ in batch:
                    messages.popleft()
        except OSError as error:
            reason = "the plugin does not read its FIFO"
            raise PluginUnavailable(self._plugin_name, "log stream", reason) from error

    def close(self) -> None:
        """Close the FIFO, so that the plugin sees EOF."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    async def _write(self, data: bytes) -> int:
        while True:
            try:
                written = os.write(self._fd, data)
            except BrokenPipeError:
                if not self._open_polls_left:
                    raise
                self._open_polls_left -= 1
                await self._clock.sleep(_OPEN_POLL_S)
            else:
                self._open_polls_left = 0
                return written

    async def _wait_until_read(self) -> None:
        loop, writable = asyncio.get_running_loop(), asyncio.Event()
        loop.add_writer(self._fd, writable.set)  # also called when the reader is gone
        try:
            await wait_first(writable.wait(), self._clock.sleep(_READ_TIMEOUT_S))
        finally:
            loop.remove_writer(self._fd)
        if any(fcntl.ioctl(self._fd, termios.FIONREAD, bytes(4))):
            raise BrokenPipeError


def _select_batch(messages: deque[bytes]) -> list[bytes]:
    """Return as many leading messages as fit in one atomic write, but always at least one."""
    batch: list[bytes] = []
    size = 0
    for message in messages:
        size += len(message)
        if batch and size > select.PIPE_BUF:
            break
        batch.append(message)
    return batch
