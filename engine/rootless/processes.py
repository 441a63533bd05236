"""List the processes of a container that has no cgroup, for `docker top`."""

from __future__ import annotations

import asyncio
import os

from engine.runtime.adapters.processes import HostProcesses


class NamespaceProcesses(HostProcesses):
    """Implements `ProcessLister` by mount namespace, the only kind that containers never share."""

    async def list_pids(self, pid: int) -> frozenset[int]:
        """Return the processes in the mount namespace of `pid`."""
        return await asyncio.to_thread(_list_pids, pid)


def _list_pids(pid: int) -> frozenset[int]:
    namespace = _read_mount_namespace(pid)
    if not namespace:
        return frozenset()
    pids = (int(name) for name in os.listdir("/proc") if name.isdecimal())
    return frozenset(other for other in pids if _read_mount_namespace(other) == namespace)


def _read_mount_namespace(pid: int) -> str:
    try:
        return os.readlink(f"/proc/{pid}/ns/mnt")
    except OSError:  # the process has exited
        return ""
