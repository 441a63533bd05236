"""Bring a local copy of a client's folder up to date."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from api.errors import Internal, Unavailable
from engine.builder.buildkit.file_sync import FolderSync
from engine.builder.buildkit.http2.call import Call
from engine.core.errors import NoSpaceLeft
from process.tasks import finish_in_thread

Result = TypeVar("Result")

# In a long transfer, a change of thread for every few packets costs more than their work does.
_FEW_PACKETS = 500
_FULL_ROUND_BYTES = 512 << 10
_GATHER_S = 0.003


async def receive_folder(call: Call, root: Path, progress: Callable[[int], None]) -> None:
    """Make `root` what the client's folder is; `progress` gets the bytes received so far.

    Disk work goes on in a thread while more comes in: each round takes all that came meanwhile,
    so that many small files cost few changes of thread.
    Errors:  InvalidArgument (bad paths, the client's own errors), Unavailable, NoSpaceLeft.
    """
    sync = await _in_thread(lambda: FolderSync(os.fsencode(root)))
    packets = 0
    try:
        while messages := await call.receive():
            answers = await _in_thread(lambda: sync.take(messages))
            call.post(*answers)
            progress(sync.received)
            packets += len(messages)
            if packets > _FEW_PACKETS and sum(map(len, messages)) < _FULL_ROUND_BYTES:
                await asyncio.sleep(_GATHER_S)
    finally:
        await _in_thread(sync.close)
    if not sync.is_complete:
        raise Unavailable("the client ended the transfer of the build context too early")


async def _in_thread(work: Callable[[], Result]) -> Result:
    """Return what blocking work gives; when cancelled, once it has ended: it has the files."""
    try:
        return await finish_in_thread(work)
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise NoSpaceLeft("the copy of the build context") from error
        raise Internal(f"cannot write the build context: {error}") from error
