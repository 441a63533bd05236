"""Decide whether containers stop with the daemon: on system shutdown, or package removal."""

from __future__ import annotations

import os
from pathlib import Path

from skep.process.commands import run_command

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
        result = await run_command("systemctl", "is-system-running", timeout_s=_TIMEOUT_S)
    except OSError:  # includes TimeoutError
        return False
    return result.stdout.strip() == b"stopping"
