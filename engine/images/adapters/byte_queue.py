"""Pass bytes from the event loop to a blocking reader in a thread, with backpressure."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable
from typing import TypeVar

from skep.api.errors import Internal
from skep.process.tasks import run_to_completion

Result = TypeVar("Result")

_LIMIT_BYTES = 8 << 20


class ByteQueue:
    """A pipe from one writer on the event loop to one reader thread; it buffers about 8 MiB."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._changed = threading.Condition()
        self._chunks: deque[bytes] = deque()
        self._buffered_bytes = 0
        self._is_eof = False
        self._is_aborted = False
        self._is_reader_closed = False
        self._has_space = asyncio.Event()

    async def feed(self, chunks: AsyncIterator[bytes]) -> None:
        """Queue all chunks; return when the last is queued, or when the reader has closed."""
        is_complete = False
        try:
            async for chunk in chunks:
                if chunk and not await self._put(chunk):
                    break
            is_complete = True
        finally:
            with self._changed:
                self._is_eof = True
                self._is_aborted = not is_complete
                self._changed.notify()

    async def _put(self, chunk: bytes) -> bool:
        with self._changed:
            self._chunks.append(chunk)
            self._buffered_bytes += len(chunk)
            is_full = self._buffered_bytes > _LIMIT_BYTES
            if is_full:
                self._has_space.clear()
            self._changed.notify()
        if is_full and not self._is_reader_closed:
            await self._has_space.wait()
        return not self._is_reader_closed

    def read(self, count: int) -> bytes:
        """Return at least one chunk, and further whole chunks up to `count` bytes; b"" at EOF.

        Only the reader thread may call this.

        Errors:  Internal if the writer was aborted.
        """
        with self._changed:
            while not self._chunks and not self._is_eof:
                self._changed.wait()
            if self._is_aborted:
                raise Internal("the upload was interrupted")
            batch: list[bytes] = []
            size = 0
            while self._chunks and (not batch or size + len(self._chunks[0]) <= count):
                batch.append(self._chunks.popleft())
                size += len(batch[-1])
            was_full = self._buffered_bytes > _LIMIT_BYTES
            self._buffered_bytes -= size
        if was_full and self._buffered_bytes <= _LIMIT_BYTES:
            self._loop.call_soon_threadsafe(self._has_space.set)
        return batch[0] if len(batch) == 1 else b"".join(batch)

    def close_reader(self) -> None:
        """Stop reading and drop all later chunks. Only the reader thread may call this."""
        with self._changed:
            self._is_reader_closed = True
            self._chunks.clear()
        self._loop.call_soon_threadsafe(self._has_space.set)


async def read_in_thread(
    chunks: AsyncIterator[bytes], work: Callable[[Callable[[int], bytes]], Result]
) -> Result:
    """Run `work(read)` in a thread while the chunks arrive; return its result.

    This always waits for the thread to finish, even after an error or a cancellation.
    """
    queue = ByteQueue()

    def run() -> Result:
        try:
            return work(queue.read)
        finally:
            queue.close_reader()

    reader = asyncio.ensure_future(asyncio.to_thread(run))
    try:
        await queue.feed(chunks)
        return await asyncio.shield(reader)
    except BaseException:
        await run_to_completion(asyncio.wait([reader]))
        if not reader.cancelled():
            reader.exception()  # mark it as retrieved, so that asyncio does not log it
        raise
