"""Parse the cgroup and procfs files that usage is computed from.

The functions raise ValueError for text in another format.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

CGROUP_V1_FILES: Final = ("cpuacct.usage", "memory.usage_in_bytes", "memory.stat")
CGROUP_V2_FILES: Final = ("cpu.stat", "memory.current", "memory.stat")

_TICKS_PER_S = 100
_KIB = 1024
# Traffic on these interfaces either stays on the node, or also passes another interface.
_INTERNAL_PREFIXES = ("veth", "br-", "skep", "docker", "vx", "dm-")


def parse_cgroup(files: Mapping[str, str]) -> tuple[float, int]:
    """Return the CPU seconds and the working set, from the files of cgroup v1 or v2 by name.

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
    usage, inactive = (
        int(files[usage_file]),
        _find_value(files.get("memory.stat", ""), inactive_key),
    )
    return cpu_s, usage - inactive if inactive < usage else usage


def parse_host_cpu_s(proc_stat: str) -> float:
    """Return the time that all CPUs have been busy, from /proc/stat."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, proc_stat.split(maxsplit=8)[1:8])
    return (user + nice + system + irq + softirq) / _TICKS_PER_S


def parse_host_memory_bytes(meminfo: str) -> int:
    """Return the memory that is not available to new programs, from /proc/meminfo."""
    return (_find_value(meminfo, "MemTotal:") - _find_value(meminfo, "MemAvailable:")) * _KIB


def parse_traffic(net_dev: str) -> dict[str, tuple[int, int]]:
    """Return the received and transmitted bytes by interface, without the loopback."""
    traffic = {}
    for line in net_dev.splitlines()[2:]:
        name, _, counters = line.rpartition(":")
        received, *_, transmitted = counters.split()[:9]
        traffic[name.strip()] = int(received), int(transmitted)
    traffic.pop("lo", None)
    return traffic


def select_uplinks(interfaces: Collection[str], devices: Collection[str]) -> list[str]:
    """Return the interfaces that carry a node's traffic, so that each packet counts once.

    These are the hardware `devices`. A node that runs in a container has none.
    """
    return [name for name in interfaces if name in devices] or [
        name for name in interfaces if not name.startswith(_INTERNAL_PREFIXES)
    ]


def _find_value(text: str, key: str) -> int:
    """Return the number after `key`, which starts a line."""
    _, _, rest = f"\n{text}".partition(f"\n{key} ")
    return int(rest.partition("\n")[0].removesuffix("kB"))
