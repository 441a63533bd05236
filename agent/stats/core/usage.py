"""Parse cgroup and procfs files, and compute usage from two readings of their counters.

The parsers raise ValueError for malformed input.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from msgspec import Struct

from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample

# The minimum sampling window; rates over a shorter window are mostly noise.
_MIN_WINDOW_S = 1.0


CGROUP_V1_FILES: Final = ("cpuacct.usage", "memory.usage_in_bytes", "memory.stat")
CGROUP_V2_FILES: Final = ("cpu.stat", "memory.current", "memory.stat")

_TICKS_PER_S = 100
_KIB = 1024
# Traffic on these interfaces either stays on the node or is also counted on another interface.
_INTERNAL_PREFIXES = ("veth", "br-", "skep", "docker", "vx", "dm-")


def parse_cgroup(files: Mapping[str, str]) -> tuple[float, int]:
    """Return the CPU seconds and the working set, given cgroup v1 or v2 file contents by name.

    As in `docker stats`, the working set is the memory usage without inactive file pages, and 0 if
    the kernel has no memory controller.
    """
    if "cpuacct.usage" in files:
        cpu_s = int(files["cpuacct.usage"]) / 1e9
        usage_file, inactive_key = "memory.usage_in_bytes", "total_inactive_file"
    else:
        cpu_s = _find_value(files.get("cpu.stat", ""), "usage_usec") / 1e6
        usage_file, inactive_key = "memory.current", "inactive_file"
    if usage_file not in files:
        return cpu_s, 0
    usage = int(files[usage_file])
    inactive = _find_value(files.get("memory.stat", ""), inactive_key)
    return cpu_s, usage - inactive if inactive < usage else usage


def parse_host_cpu_s(proc_stat: str) -> float:
    """Return the time that all CPUs have been busy, from /proc/stat."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, proc_stat.split(maxsplit=8)[1:8])
    return (user + nice + system + irq + softirq) / _TICKS_PER_S


def parse_host_memory_bytes(meminfo: str) -> int:
    """Return the memory that is not available to new programs, from /proc/meminfo."""
    return (_find_value(meminfo, "MemTotal:") - _find_value(meminfo, "MemAvailable:")) * _KIB


def parse_traffic(net_dev: str) -> dict[str, tuple[int, int]]:
    """Return the received and transmitted bytes by interface, excluding loopback."""
    traffic = {}
    for line in net_dev.splitlines()[2:]:
        name, _, counters = line.rpartition(":")
        received, *_, transmitted = counters.split()[:9]
        traffic[name.strip()] = int(received), int(transmitted)
    traffic.pop("lo", None)
    return traffic


def select_uplinks(interfaces: Collection[str], devices: Collection[str]) -> list[str]:
    """Return the interfaces that carry a node's traffic, so that each packet is counted once.

    Prefer the physical `devices`. A node in a container has none, so it uses all external links.
    """
    return [name for name in interfaces if name in devices] or [
        name for name in interfaces if not name.startswith(_INTERNAL_PREFIXES)
    ]


def _find_value(text: str, key: str) -> int:
    """Return the number after `key`, which starts a line."""
    _, _, rest = f"\n{text}".partition(f"\n{key} ")
    return int(rest.partition("\n")[0].removesuffix("kB"))


class UsageCounters(Struct, frozen=True, kw_only=True):
    """The counters of a node or a task at `time_s`, which is monotonic."""

    time_s: float
    cpu_s: float = 0.0
    memory_bytes: int = 0
    receive_bytes: int = 0
    transmit_bytes: int = 0


class TaskCounters(UsageCounters, frozen=True, kw_only=True):
    """The counters of a task's container, which started `age_s` ago as process `pid`."""

    pid: int
    age_s: float


class CounterReading(Struct, frozen=True):
    """The counters of the node, and of its running tasks by id."""

    node: UsageCounters
    tasks: dict[str, TaskCounters]


def build_report(previous: CounterReading, current: CounterReading, now_s: float) -> UsageReport:
    """Return the usage between two readings."""
    tasks = {}
    for task_id, counters in current.tasks.items():
        baseline = _find_baseline(previous, task_id, counters)
        if baseline is not None and (sample := _compute_sample(baseline, counters)) is not None:
            tasks[task_id] = sample
    return UsageReport(
        node=_compute_sample(previous.node, current.node),
        tasks=tasks,
        age_s=max(now_s - current.node.time_s, 0),
    )


def _find_baseline(
    previous: CounterReading, task_id: str, counters: TaskCounters
) -> UsageCounters | None:
    """Return a task's previous counters. For a new container, return zeros at its start time."""
    baseline = previous.tasks.get(task_id)
    if baseline is not None and baseline.pid == counters.pid:
        return baseline
    started_s = counters.time_s - counters.age_s
    is_new = started_s >= previous.node.time_s - _MIN_WINDOW_S
    return UsageCounters(time_s=started_s) if is_new else None


def _compute_sample(before: UsageCounters, after: UsageCounters) -> UsageSample | None:
    """Return the usage between two readings; None if the sampling window is too short.

    If a counter decreased, because it was reset or an interface was removed, its rate is 0.
    """
    window_s = after.time_s - before.time_s
    if window_s < _MIN_WINDOW_S:
        return None
    usage = Usage(
        cpu_cores=max(after.cpu_s - before.cpu_s, 0) / window_s,
        memory_bytes=after.memory_bytes,
        receive_bytes_per_s=max(after.receive_bytes - before.receive_bytes, 0) / window_s,
        transmit_bytes_per_s=max(after.transmit_bytes - before.transmit_bytes, 0) / window_s,
    )
    return UsageSample(usage, window_s)
