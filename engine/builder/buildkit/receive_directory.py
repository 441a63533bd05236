"""Receive a client's build context over DiffCopy, and sync it into a cached local copy."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from engine.builder.buildkit.file_sync import DirectorySync
from skep.api.errors import Internal, NoSpaceLeft, Unavailable
from skep.process.tasks import finish_in_thread
from skep.transport.h2.call import Call

T = TypeVar("T")

# In a long transfer, a thread switch for every few packets costs more than processing them.
_BATCH_AFTER_PACKETS = 500
_FULL_BATCH_BYTES = 512 << 10
_BATCH_DELAY_S = 0.003


async def receive_directory(call: Call, root: Path, progress: Callable[[int], None]) -> None:
    """Sync `root` with the client's directory; `progress` gets the bytes received so far.

    A thread writes to disk while more packets arrive. Each batch holds all packets that arrived
    during the previous write, so that many small files need few thread switches.

    Errors:  InvalidArgument (invalid paths, the client's own errors), Unavailable, NoSpaceLeft.
    """
    sync = await _run_in_thread(lambda: DirectorySync(os.fsencode(root)))
    packet_count = 0
    try:
        while messages := await call.receive():
            replies = await _run_in_thread(lambda: sync.process(messages))
            call.send_nowait(*replies)
            progress(sync.received_bytes)
            packet_count += len(messages)
            if packet_count > _BATCH_AFTER_PACKETS and sum(map(len, messages)) < _FULL_BATCH_BYTES:
                await asyncio.sleep(_BATCH_DELAY_S)
    finally:
        await _run_in_thread(sync.close)
    if not sync.is_complete:
        raise Unavailable("the client ended the transfer of the build context too early")


async def _run_in_thread(work: Callable[[], T]) -> T:
    """Run blocking work in a thread. Cancellation waits until it has closed its files."""
    try:
        return await finish_in_thread(work)
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft("the copy of the build context") from error
        raise Internal(f"cannot write the build context: {error}") from error
