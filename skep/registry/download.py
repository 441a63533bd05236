"""Write a blob to its partial file during a download. Writes are batched and run in a thread."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Self

from skep.api.errors import Internal, InvalidArgument, NoSpaceLeft
from skep.process.tasks import finish_in_thread, run_to_completion

_BATCH_BYTES = 1 << 20
_MAX_BUFFERS = 512


class BlobFile:
    """An append-only file for one download.

    `size` is the number of bytes written so far, and `total` the size of the whole blob.
    """

    def __init__(self, path: Path, total: int, progress: Callable[[int], None]) -> None:
        self._path = path
        self._total = total
        self._progress = progress
        self._fd = -1
        self.size = 0

    @classmethod
    @asynccontextmanager
    async def open(
        cls, path: Path, total: int, progress: Callable[[int], None]
    ) -> AsyncIterator[Self]:
        """Open the file for appending; if it is larger than the blob, start over."""
        file = cls(path, total, progress)
        await asyncio.to_thread(file._open)
        try:
            yield file
        finally:
            os.close(file._fd)

    @property
    def is_complete(self) -> bool:
        """Return whether the file is complete."""
        return self.size == self._total

    async def restart(self) -> None:
        """Discard the file's content."""
        await finish_in_thread(os.ftruncate, self._fd, 0)
        self.size = 0

    async def append(self, chunks: AsyncIterator[bytes]) -> None:
        """Append chunks as they arrive; receiving overlaps with writing the previous batch.

        Errors:  InvalidArgument if the data exceeds the blob's size, Internal on a disk error.
        """
        pending: list[bytes] = []
        pending_bytes = 0
        write_future: asyncio.Future[None] | None = None
        loop = asyncio.get_running_loop()
        try:
            async for chunk in chunks:
                pending.append(chunk)
                pending_bytes += len(chunk)
                received = self.size + pending_bytes
                if received > self._total:
                    raise InvalidArgument(f"size mismatch: received more than {self._total} bytes")
                if pending_bytes >= _BATCH_BYTES or len(pending) >= _MAX_BUFFERS:
                    if write_future is not None:
                        await write_future
                    write_future = loop.run_in_executor(None, self._write, pending)
                    self.size += pending_bytes
                    pending, pending_bytes = [], 0
                    self._progress(received)
        finally:
            await self._flush(write_future, pending)

    async def _flush(self, write_future: asyncio.Future[None] | None, pending: list[bytes]) -> None:
        """Flush the buffered chunks, even after a broken connection, so the download can resume."""
        if write_future is not None:
            await run_to_completion(write_future)
        if pending and self.size + sum(map(len, pending)) <= self._total:
            await finish_in_thread(self._write, pending)
            self.size += sum(map(len, pending))
            self._progress(self.size)

    def _open(self) -> None:
        try:
            self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_NOFOLLOW
            self._fd = os.open(self._path, flags, 0o600)
            self.size = os.fstat(self._fd).st_size
            if self.size > self._total:
                os.ftruncate(self._fd, 0)
                self.size = 0
        except OSError as error:
            raise Internal(f"open {self._path}: {error.strerror}") from error

    def _write(self, buffers: list[bytes]) -> None:
        try:
            total = sum(map(len, buffers))
            written = os.writev(self._fd, buffers)
            if written < total:
                remaining = memoryview(b"".join(buffers))[written:]
                while remaining:
                    remaining = remaining[os.write(self._fd, remaining) :]
        except OSError as error:
            if error.errno in {errno.ENOSPC, errno.EDQUOT}:
                raise NoSpaceLeft("the data root is too full to store the image") from error
            raise Internal(f"write {self._path}: {error.strerror}") from error
