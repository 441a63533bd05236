"""Move monitors to a separate cgroup, so that they outlive the daemon's cgroup.

This is needed under Kubernetes, which kills every process in a pod's cgroup when the pod stops. It
is not needed under systemd with KillMode=process.
"""

from __future__ import annotations

from pathlib import Path

from engine.adapters.runtime.cgroup import MOUNT, hierarchies

_INHERITED = ("cpuset.cpus", "cpuset.mems")


def move_to_cgroup(cgroup: str, pid: int, mount: Path = MOUNT) -> None:
    """Move a process into a cgroup, which is created if missing. Errors: OSError."""
    for hierarchy in hierarchies(mount):
        directory = hierarchy
        for name in Path(cgroup.strip("/")).parts:
            directory = directory / name
            directory.mkdir(exist_ok=True)
            _inherit_cpuset(directory)
        (directory / "cgroup.procs").write_text(str(pid))


def _inherit_cpuset(directory: Path) -> None:
    """Copy the parent's cpuset to a v1 cgroup, which accepts no process while it is empty."""
    for name in _INHERITED:
        own = directory / name
        if (directory / "tasks").exists() and own.exists() and not own.read_text().strip():
            own.write_text((directory.parent / name).read_text())
