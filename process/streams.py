"""Write to a pipe or socket whose reader may have closed it."""

from __future__ import annotations

import asyncio
import errno
import os


async def send(writer: asyncio.StreamWriter, *chunks: bytes) -> None:
    """Write the chunks and drain the writer. Errors: OSError, including on a closed stream."""
    if writer.is_closing():  # uvloop would raise RuntimeError, unlike asyncio's own loop.
        raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE))
    writer.writelines(chunks)
    await writer.drain()
