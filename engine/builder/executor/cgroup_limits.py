"""Convert a build's memory, CPU and PID limits to the contents of cgroup v1 or v2 files."""

from __future__ import annotations

from msgspec import Struct

from engine.builder.plan.options import CPU_PERIOD_US

# The kernel has these files only if swap accounting is on.
SWAP_FILES = frozenset({"memory.memsw.limit_in_bytes", "memory.swap.max"})


class CgroupLimits(Struct, frozen=True, kw_only=True):
    """Combined limits for all steps of a build; 0 means no limit. Memory includes swap."""

    memory_bytes: int = 0
    cpus: float = 0
    pids: int = 0


def render_limit_files(limits: CgroupLimits, *, is_unified: bool) -> dict[str, str]:
    """Return the content of each cgroup file, in write order. `is_unified` selects cgroup v2.

    Source:  the kernel's admin guide: cgroup-v2.rst, cgroup-v1/memory.rst, sched-bwc.rst.
    """
    files: dict[str, object] = {}
    if memory := limits.memory_bytes:
        files |= (
            {"memory.max": memory, "memory.swap.max": 0}
            if is_unified
            else {"memory.limit_in_bytes": memory, "memory.memsw.limit_in_bytes": memory}
        )
    if quota_us := round(limits.cpus * CPU_PERIOD_US):
        files |= (
            {"cpu.max": f"{quota_us} {CPU_PERIOD_US}"}
            if is_unified
            else {"cpu.cfs_period_us": CPU_PERIOD_US, "cpu.cfs_quota_us": quota_us}
        )
    if limits.pids:
        files["pids.max"] = limits.pids
    return {name: str(value) for name, value in files.items()}
