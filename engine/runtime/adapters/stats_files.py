"""Read the cgroup and procfs statistics of many containers in one batch, in a thread."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from pathlib import Path

from engine.runtime.ports.host import CounterFiles, StatsTarget
from skep.process import linux

_CGROUP_ROOT = Path("/sys/fs/cgroup")
_MAX_BYTES = 1 << 20
# The cgroup v1 statistics files of each controller.
_V1_FILES = {
    "cpuacct": ("cpuacct.usage", "cpuacct.usage_percpu", "cpuacct.stat"),
    "cpu": ("cpu.stat",),
    "memory": (
        "memory.usage_in_bytes",
        "memory.max_usage_in_bytes",
        "memory.limit_in_bytes",
        "memory.failcnt",
        "memory.stat",
    ),
    "pids": ("pids.current", "pids.max"),
    "blkio": ("blkio.throttle.io_service_bytes_recursive", "blkio.throttle.io_serviced_recursive"),
}
_V2_FILES = (
    "cpu.stat",
    "memory.current",
    "memory.max",
    "memory.stat",
    "memory.events",
    "memory.peak",
    "pids.current",
    "pids.max",
    "io.stat",
)


class KernelStatsFiles:
    """Implements `StatsFiles`."""

    def __init__(self) -> None:
        # Maps a container id to its pid and the paths of its counter files.
        self._paths_by_id: dict[str, tuple[int, dict[str, Path]]] = {}

    async def read(self, containers: Sequence[StatsTarget]) -> dict[str, CounterFiles]:
        """Return the counters by container id, for containers whose process still runs."""
        return await asyncio.to_thread(self._read, containers)

    def _read(self, containers: Sequence[StatsTarget]) -> dict[str, CounterFiles]:
        cpu_stat = _read_text("/proc/stat") or ""
        counters_by_id = {}
        for target in containers:
            counters = self._read_counters(target, cpu_stat)
            if counters is None:
                self._paths_by_id.pop(target.container_id, None)
            else:
                counters_by_id[target.container_id] = counters
        return counters_by_id

    def _read_counters(self, target: StatsTarget, cpu_stat: str) -> CounterFiles | None:
        paths = self._find_paths(target)
        net_dev = _read_text(f"/proc/{target.pid}/net/dev")
        if not paths or net_dev is None:
            return None
        files = {name: text for name, path in paths.items() if (text := _read_text(str(path)))}
        if not files:
            return None
        return CounterFiles(
            version=2 if "memory.current" in paths else 1,
            read_ns=time.time_ns(),
            files=files,
            net_dev=net_dev,
            cpu_stat=cpu_stat,
        )

    def _find_paths(self, target: StatsTarget) -> dict[str, Path]:
        """Return the counter file paths by name, cached until the container's pid changes."""
        cached = self._paths_by_id.get(target.container_id)
        if cached is None or cached[0] != target.pid:
            paths = parse_counter_paths(
                _read_text(f"/proc/{target.pid}/cgroup") or "", target.container_id
            )
            cached = self._paths_by_id[target.container_id] = (target.pid, paths)
        return cached[1]


def parse_counter_paths(proc_cgroup_text: str, container_id: str) -> dict[str, Path]:
    """Return the paths of counter files, from the text of /proc/PID/cgroup.

    If the process moved to a child of the container's cgroup, the container's cgroup is used.
    """
    if not linux.HAS_CGROUPS:  # the process shares the cgroup of the user's session
        return {}
    cgroups: dict[str, str] = {}
    for line in proc_cgroup_text.splitlines():
        _, controllers, path = line.split(":", 2)
        for controller in controllers.split(","):
            cgroups[controller] = _truncate_after_id(path, container_id)
    paths = {}
    for controller, names in _V1_FILES.items():
        if controller in cgroups:
            directory = _CGROUP_ROOT / controller / cgroups[controller].lstrip("/")
            paths.update({name: directory / name for name in names})
    if not paths and "" in cgroups:
        directory = _CGROUP_ROOT / cgroups[""].lstrip("/")
        paths = {name: directory / name for name in _V2_FILES}
    return paths


def _truncate_after_id(path: str, container_id: str) -> str:
    head, match, tail = path.partition(container_id)
    return f"{head}{match}{tail.partition('/')[0]}" if match else path


def _read_text(path: str) -> str | None:
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            return file.read(_MAX_BYTES)
    except OSError:
        return None
