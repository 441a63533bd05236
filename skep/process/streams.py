"""Write to a stream whose reader may have closed it, and read one up to a limit."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterable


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
