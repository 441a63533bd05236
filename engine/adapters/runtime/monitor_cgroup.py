"""Move container monitors (conmon) to a separate cgroup, so that they outlive the daemon.

This is needed under Kubernetes, which kills every process in a pod's cgroup when the pod stops. It
is not needed under systemd with KillMode=process.
"""

from __future__ import annotations

from pathlib import Path

from engine.adapters.runtime.cgroup import MOUNT, list_hierarchies

_CPUSET_FILES = ("cpuset.cpus", "cpuset.mems")


def move_to_cgroup(cgroup: str, pid: int, mount: Path = MOUNT) -> None:
    """Move a process into a cgroup, which is created if missing. Errors: OSError."""
    for hierarchy in list_hierarchies(mount):
        directory = hierarchy
        for name in Path(cgroup.strip("/")).parts:
            directory = directory / name
            directory.mkdir(exist_ok=True)
            _inherit_cpuset(directory)
        (directory / "cgroup.procs").write_text(str(pid))


def _inherit_cpuset(directory: Path) -> None:
    """Copy the parent's cpuset to a v1 cgroup, which accepts no process while it is empty."""
    for name in _CPUSET_FILES:
        file = directory / name
        if (directory / "tasks").exists() and file.exists() and not file.read_text().strip():
            file.write_text((directory.parent / name).read_text())
