"""Write to a stream safely, read it up to a limit, and time out when a transfer stalls."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterable, AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

MIN_PROGRESS_BYTES: Final = 4096
"""Fewer bytes than this per period count as a stall, since pings alone transfer some bytes."""


async def send(writer: asyncio.StreamWriter, *chunks: bytes) -> None:
    """Write the chunks and drain the writer. Errors: OSError, including on a closed stream."""
    if writer.is_closing():  # uvloop would raise RuntimeError, unlike asyncio's own loop.
        raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE))
    writer.writelines(chunks)
    await writer.drain()


async def read_within_limit(chunks: AsyncIterable[bytes], max_bytes: int) -> bytes | None:
    """Return a stream's content, or None as soon as it exceeds `max_bytes`."""
    content = bytearray()
    async for chunk in chunks:
        content += chunk
        if len(content) > max_bytes:
            return None
    return bytes(content)


@asynccontextmanager
async def timeout_without_progress(
    period_s: float, count_bytes: Callable[[], int]
) -> AsyncIterator[None]:
    """Raise TimeoutError if fewer than `MIN_PROGRESS_BYTES` are transferred in any period."""
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def check(previous_bytes: int) -> None:
        nonlocal timer
        if (current_bytes := count_bytes()) - previous_bytes >= MIN_PROGRESS_BYTES:
            timer = loop.call_later(period_s, check, current_bytes)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_later(period_s, check, count_bytes())
        try:
            yield
        finally:
            timer.cancel()
