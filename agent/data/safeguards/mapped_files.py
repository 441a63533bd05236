"""Make the times of files reveal writes through a mapping.

rsync and restic skip a file whose times have not changed. But the kernel sets them only at the
first write to a clean page of a mapping. A sync cleans all pages, so a file that has not changed
since shortly before a sync is *settled*: its next write changes its times. A copy of any other file
may become outdated without a sign, and the next pass or backup must read that file again.
"""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Final

from skep.api.errors import Internal
from skep.process import linux

# Longer than a tick of any file system's clock, and than a write that has set the time already.
_SETTLE_S: Final = 2


async def settle_files(directory: Path, *, is_live: bool) -> int:
    """Return the time, in seconds, before which a file's last change makes it settled.

    is_live:  containers may have files mapped for writing, so sync the file system.
    Errors:   Internal.
    """
    settled_before_s = int(time.time()) - _SETTLE_S
    try:
        if await asyncio.to_thread(linux.is_tmpfs, directory):
            return 0  # it never cleans a page
        if is_live:
            await asyncio.to_thread(linux.syncfs, directory)
    except OSError as error:
        raise Internal(f"cannot sync the volume to disk: {error.strerror}") from error
    return settled_before_s
