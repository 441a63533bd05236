"""Read container log files in large blocks on a thread pool, and follow them across rotations.

A rotation renames `X` to `X.1`, `X.1` to `X.2` and so on; the container's monitor (conmon) then
opens a new `X`, and `X.1` may be compressed to `X.1.gz`.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from engine.logs.adapters.log_segments import Segment, open_segments
from engine.logs.adapters.log_watch import LogDirectoryWatcher
from engine.logs.core.log_tail import find_tail_offset
from engine.logs.ports import FilePosition, LogCursor

READ_BYTES = 1 << 19
_THREADS = 4
_UNWATCHED_POLL_S = 0.2

T = TypeVar("T")


class DiskLogFiles:
    """Implements `LogFiles`. Hold `rename_lock` while renaming the files of a log."""

    def __init__(self, rename_lock: threading.Lock | None = None) -> None:
        self._rename_lock = rename_lock or threading.Lock()
        self._executor = ThreadPoolExecutor(_THREADS, thread_name_prefix="logs")
        self._watcher = LogDirectoryWatcher()

    async def open(self, path: Path, *, follow: bool) -> LogCursor:
        """Open a log at its oldest record; see `LogFiles.open`."""
        watcher = self._watcher if follow else None
        cursor = DiskLogCursor(path, self._executor, watcher, self._rename_lock)
        try:
            await cursor.open()
        except BaseException:
            cursor.close()  # The client may have disconnected while the files were opened.
            raise
        return cursor

    def close(self) -> None:
        """Close the inotify watch and stop the threads."""
        self._watcher.close()
        self._executor.shutdown(wait=False, cancel_futures=True)


class DiskLogCursor:
    """Implements `LogCursor`; only the executor uses the descriptors, one call at a time."""

    def __init__(
        self,
        path: Path,
        executor: ThreadPoolExecutor,
        watcher: LogDirectoryWatcher | None,
        rename_lock: threading.Lock,
    ) -> None:
        self._path = path
        self._rename_lock = rename_lock
        self._executor = executor
        self._watcher = watcher
        self._is_watched = False
        self._wakeup = asyncio.Event()
        self._segments: list[Segment] = []
        self._offset = 0
        self._pending_call: Future[Any] | None = None

    async def open(self) -> None:
        """Start watching before opening the files, so that no write is missed."""
        if self._watcher is not None:
            self._is_watched = self._watcher.add(self._path.parent, self.wake)
        await self._run(self._open_files)

    async def seek_tail(self, lines: int) -> None:
        """Seek so that only the last `lines` lines remain to be read."""
        await self._run(lambda: self._seek_tail(lines))

    async def seek(self, position: FilePosition) -> None:
        """Seek to an earlier cursor's position, or to the oldest record if that file is gone."""
        await self._run(lambda: self._seek(position))

    @property
    def position(self) -> FilePosition | None:
        """The position of the next read, or None if no file is open."""
        if not self._segments:
            return None
        return FilePosition(self._segments[0].inode, self._offset, self._segments[0].start)

    async def read(self, render: Callable[[bytes], bytes], block_bytes: int = 0) -> bytes | None:
        """Read the next block and return the result of `render`; return None at end of file."""
        return await self._run(lambda: self._read(render, block_bytes or READ_BYTES))

    async def wait_for_change(self, timeout_s: float | None) -> None:
        """Return once there may be more to read."""
        if not self._is_watched:
            timeout_s = min(_UNWATCHED_POLL_S, timeout_s or _UNWATCHED_POLL_S)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                await self._wakeup.wait()
        self._wakeup.clear()

    def wake(self) -> None:
        """Interrupt the current or the next wait."""
        self._wakeup.set()

    def close(self) -> None:
        """Close the files as soon as any read in progress has finished."""
        if self._watcher is not None:
            self._watcher.remove(self._path.parent, self.wake)
        if self._pending_call is not None and not self._pending_call.done():
            self._pending_call.add_done_callback(lambda _: self._close_files())
        else:
            self._close_files()

    async def _run(self, work: Callable[[], T]) -> T:
        future = self._executor.submit(work)
        self._pending_call = future
        return await asyncio.wrap_future(future)

    def _open_files(self) -> None:
        with self._rename_lock:
            self._segments = open_segments(self._path)

    def _close_files(self) -> None:
        while self._segments:
            self._segments.pop().close()

    def _seek_tail(self, lines: int) -> None:
        is_continued = False
        for index in range(len(self._segments) - 1, -1, -1):
            segment = self._segments[index]
            segment.read_first_bytes(self._path.parent)
            size = os.fstat(segment.fd).st_size
            read_at = partial(_read_at, segment.fd)
            self._offset, count = find_tail_offset(read_at, size, lines, is_continued=is_continued)
            lines -= count
            is_continued = is_continued or size > 0
            # The first line of a file may continue a line of the previous file.
            if self._offset > 0 or not (is_continued or lines > 0):
                for _ in range(index):
                    self._segments.pop(0).close()
                return

    def _seek(self, position: FilePosition) -> None:
        for index, segment in reversed(list(enumerate(self._segments))):
            if segment.inode != position.inode:
                continue
            if segment.read_first_bytes(self._path.parent).startswith(position.start):
                for _ in range(index):
                    self._segments.pop(0).close()
                self._offset = position.offset
                return

    def _read(self, render: Callable[[bytes], bytes], block_bytes: int) -> bytes | None:
        while True:
            if not self._segments:
                self._open_files()
                if not self._segments:
                    return None
            self._segments[0].decompress(self._path.parent)
            data = os.pread(self._segments[0].fd, block_bytes, self._offset)
            if data:
                self._segments[0].read_first_bytes(self._path.parent)
                self._offset += len(data)
                return render(data)
            if len(self._segments) > 1:
                self._segments.pop(0).close()
                self._offset = 0
            elif os.fstat(self._segments[0].fd).st_size < self._offset:
                # Truncated in place, as logrotate's copytruncate does.
                self._offset, self._segments[0].start = 0, b""
            elif not self._open_newer():
                return None

    def _open_newer(self) -> bool:
        """If the current file was rotated, open the newer files; return whether there are any."""
        current = self._segments[0]
        if _is_same_file(current, self._path):
            return False
        with self._rename_lock:
            segments = open_segments(self._path)
        current_index = next(
            (n for n in range(len(segments) - 1, -1, -1) if segments[n].is_same(current)), -1
        )
        for segment in segments[: current_index + 1]:
            segment.close()
        self._segments += segments[current_index + 1 :]
        return len(segments) > current_index + 1


def _is_same_file(segment: Segment, path: Path) -> bool:
    try:
        info = path.stat()
    except FileNotFoundError:
        return False
    return (info.st_dev, info.st_ino) == (segment.device, segment.inode)


def _read_at(fd: int, offset: int, length: int) -> bytes:
    return os.pread(fd, length, offset)
