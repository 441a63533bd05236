"""A separate control group for monitors, which survives the end of the daemon's group.

Kubernetes kills all processes in a pod's group with the pod; systemd, with KillMode=process, does
not.
"""

from __future__ import annotations

from pathlib import Path

from engine.adapters.runtime.cgroup import MOUNT, hierarchies

_INHERITED = ("cpuset.cpus", "cpuset.mems")


def move_to_cgroup(group: str, pid: int, mount: Path = MOUNT) -> None:
    """Move a process into a group, which is created if missing. Errors: OSError."""
    for hierarchy in hierarchies(mount):
        directory = hierarchy
        for name in Path(group.strip("/")).parts:
            directory = directory / name
            directory.mkdir(exist_ok=True)
            _inherit(directory)
        (directory / "cgroup.procs").write_text(str(pid))


def _inherit(directory: Path) -> None:
    """Copy the parent's processors to a group of version 1: it accepts no process without any."""
    for name in _INHERITED:
        own = directory / name
        if (directory / "tasks").exists() and own.exists() and not own.read_text().strip():
            own.write_text((directory.parent / name).read_text())
