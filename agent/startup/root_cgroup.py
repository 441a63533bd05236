"""Leave the root cgroup when the daemon itself runs in a container, so that limits work.

In cgroup v2, a cgroup with processes cannot enable controllers for its children. Only the host's
root cgroup is exempt. The root of a container's cgroup namespace is not; it can be recognized by
its `cgroup.type` file.

Source:  cgroup-v2.rst, "No Internal Process Constraint".
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import structlog

log = structlog.get_logger(__name__)


def leave_root_cgroup(root: Path = Path("/sys/fs/cgroup")) -> None:
    """Move all processes from a container's root cgroup to /init, if the daemon is among them."""
    if not (root / "cgroup.type").exists():
        return
    try:
        pids = (root / "cgroup.procs").read_text().split()
        if str(os.getpid()) not in pids:
            return
        (root / "init").mkdir(exist_ok=True)
        for pid in pids:
            with suppress(ProcessLookupError):
                (root / "init/cgroup.procs").write_text(pid)
        for controller in (root / "cgroup.controllers").read_text().split():
            (root / "cgroup.subtree_control").write_text(f"+{controller}")
    except OSError as error:
        log.warning("daemon.root_group_busy", reason=f"containers may get no limits: {error}")
