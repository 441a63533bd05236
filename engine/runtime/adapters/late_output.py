"""Read the output that an exec's children write after the exec has exited.

The monitor (conmon) closes the output pipes when the command exits, so the last lines of
`exec > >(tee log)` would be lost. The daemon therefore keeps the same pipes open, and reads them
for a short time afterwards. The time is limited because a child may never close them.
"""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Collection
from contextlib import suppress

from skep.process.tasks import resolve_future

TIMEOUT_S = 2.0
# The default maximum capacity of a pipe, so that a single read drains it.
_PIPE_CAPACITY_BYTES = 1 << 20
_STDOUT = 1


class PostExitOutput:
    """The pipes of a command's stdout and stderr; nothing is read before the first `read`."""

    def __init__(self, pipes: list[int]) -> None:
        """Take ownership of two descriptors: stdout, stderr."""
        self._pipes = dict(enumerate(pipes, _STDOUT))
        self._loop = asyncio.get_running_loop()
        self._deadline_s: float | None = None

    async def read(self) -> tuple[int, bytes] | None:
        """Return (stream, payload); None once all pipes are closed, or at the timeout."""
        if self._deadline_s is None:
            self._deadline_s = self._loop.time() + TIMEOUT_S
        while self._pipes:
            remaining_s = self._deadline_s - self._loop.time()
            for stream_id, descriptor in list(self._pipes.items()):
                data = _read(descriptor)
                if data == b"" or remaining_s <= 0:
                    self._close_pipe(stream_id)
                if data:
                    return stream_id, data
            if self._pipes:
                await self._wait_readable(remaining_s)
        return None

    def close(self) -> None:
        """Close the pipes. Idempotent."""
        for stream_id in list(self._pipes):
            self._close_pipe(stream_id)

    def _close_pipe(self, stream_id: int) -> None:
        descriptor = self._pipes.pop(stream_id)
        self._loop.remove_reader(descriptor)
        os.close(descriptor)

    async def _wait_readable(self, timeout_s: float) -> None:
        readable: asyncio.Future[None] = self._loop.create_future()
        for descriptor in self._pipes.values():
            self._loop.add_reader(descriptor, resolve_future, readable)
        try:
            await asyncio.wait({readable}, timeout=timeout_s)
        finally:
            for descriptor in self._pipes.values():
                self._loop.remove_reader(descriptor)


def open_output_pipes(monitor_pid: int, daemon_pipes: Collection[int], *, stdin: bool) -> list[int]:
    """Open the pipes that a monitor created for a command without a terminal: stdout, stderr.

    The monitor creates its pipes in the order stdin, stdout, stderr. Its only other pipes are the
    ones it inherited from the daemon (`daemon_pipes`). If its descriptors do not match this layout,
    return []; output written after the exit is then lost.
    """
    inherited_inodes = {os.fstat(descriptor).st_ino for descriptor in daemon_pipes}
    device = os.fstat(next(iter(daemon_pipes))).st_dev
    pipes: dict[int, str] = {}
    for path in _list_fd_paths(monitor_pid):
        # The monitor may concurrently close the command's ends of the pipes.
        with suppress(FileNotFoundError):
            info = os.stat(path)
            if (
                stat.S_ISFIFO(info.st_mode)
                and info.st_dev == device
                and info.st_ino not in inherited_inodes
            ):
                pipes.setdefault(info.st_ino, path)
    return _open_pipes(list(pipes.values())[stdin:]) if len(pipes) == 2 + stdin else []


def _list_fd_paths(pid: int) -> list[str]:
    """Return the paths of a process's descriptors in order; [] if it is gone."""
    directory = f"/proc/{pid}/fd"
    try:
        return [f"{directory}/{fd}" for fd in sorted(map(int, os.listdir(directory)))]
    except FileNotFoundError:
        return []


def _open_pipes(paths: list[str]) -> list[int]:
    descriptors: list[int] = []
    try:
        for path in paths:
            descriptors.append(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC))
    except OSError:
        for descriptor in descriptors:
            os.close(descriptor)
        return []
    return descriptors


def _read(descriptor: int) -> bytes | None:
    """Return the data in a pipe, b"" after its writers have closed it, None if it is empty."""
    try:
        return os.read(descriptor, _PIPE_CAPACITY_BYTES)
    except BlockingIOError:
        return None
