"""Report the daemon's state to systemd (sd_notify(3)), and ask whether the system is stopping."""

from __future__ import annotations

import os
import socket
import time
from contextlib import suppress
from pathlib import Path

from skep.process.commands import run_command

# If this file exists in the exec root, the containers stop with the daemon.
STOP_MARKER = "stop-containers"
_SYSTEMCTL_TIMEOUT_S = 5.0


def notify(*lines: str) -> None:
    """Send lines such as `READY=1` to the service manager, if there is one."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    if address.startswith("@"):
        address = "\0" + address[1:]
    with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.settimeout(2)
        sender.sendto("\n".join(lines).encode(), address)


def notify_reloading() -> None:
    """Announce a reload, which ends with READY=1."""
    notify("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")


async def should_stop_containers(exec_root: Path) -> bool:
    """Return whether containers must stop too, because the daemon will not come back."""
    return (exec_root / STOP_MARKER).exists() or await _is_system_stopping()


async def _is_system_stopping() -> bool:
    """Return whether systemd is shutting down; False unless systemd started the daemon."""
    if not os.environ.get("NOTIFY_SOCKET"):
        return False
    try:
        result = await run_command("systemctl", "is-system-running", timeout_s=_SYSTEMCTL_TIMEOUT_S)
    except OSError:  # includes TimeoutError
        return False
    return result.stdout.strip() == b"stopping"
