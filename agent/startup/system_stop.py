"""Decide whether containers stop with the daemon: on system shutdown, or package removal."""

from __future__ import annotations

import asyncio
import os
from asyncio.subprocess import DEVNULL, PIPE
from pathlib import Path

# If this file exists in the exec root, the containers stop with the daemon.
STOP_MARKER = "stop-containers"
_TIMEOUT_S = 5.0


async def should_stop_containers(exec_root: Path) -> bool:
    """Return whether containers must stop too, because the daemon will not come back."""
    return (exec_root / STOP_MARKER).exists() or await _is_system_stopping()


async def _is_system_stopping() -> bool:
    """Return whether systemd is shutting down; False unless systemd started the daemon."""
    if not os.environ.get("NOTIFY_SOCKET"):
        return False
    try:
        process = await asyncio.create_subprocess_exec(
            "systemctl", "is-system-running", stdin=DEVNULL, stdout=PIPE, stderr=DEVNULL
        )
    except OSError:
        return False
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            output, _ = await process.communicate()
    except TimeoutError:
        process.kill()
        await process.wait()
        return False
    return output.strip() == b"stopping"
