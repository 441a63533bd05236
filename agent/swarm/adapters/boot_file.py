"""Identify the machine's present boot by a file in the exec root, which a reboot empties.

The kernel's own id is not enough, since nodes in containers share it with their host.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

import structlog

from agent.swarm.core.node_state import Boot
from skep.api.ids import new_object_id
from skep.process.atomic_files import replace_file_unsynced

log = structlog.get_logger(__name__)

_KERNEL_BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")


def load_boot(exec_root: Path, now_s: float) -> Boot:
    """Return this boot, and record it if it is new. `now_s` is on the monotonic clock."""
    path, kernel_id = exec_root / "boot", "unknown"
    with suppress(OSError):
        kernel_id = _KERNEL_BOOT_ID.read_text().strip()
    with suppress(OSError, ValueError):
        saved_kernel_id, boot_id, started_s = path.read_text().split()
        if saved_kernel_id == kernel_id:  # the exec root may be on a disk
            return Boot(boot_id, float(started_s))
    boot = Boot(new_object_id(), now_s)
    try:
        content = f"{kernel_id} {boot.id} {now_s}".encode()
        replace_file_unsynced(path, content, temporary=f"{path}.new")
    except OSError as error:  # the next start then counts as a reboot
        log.warning("swarm.boot_not_saved", path=str(path), error=error.strerror)
    return boot
