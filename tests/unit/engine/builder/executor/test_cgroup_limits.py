"""A build's limits as cgroup files, for cgroup v1 and v2."""

from __future__ import annotations

from engine.builder.executor.cgroup_limits import CgroupLimits, render_limit_files

ALL = CgroupLimits(memory_bytes=1 << 30, cpus=1.5, pids=99)


def test_cgroup_v2_limits_swap_separately() -> None:
    assert render_limit_files(ALL, is_unified=True) == {
        "memory.max": "1073741824",
        "memory.swap.max": "0",
        "cpu.max": "150000 100000",
        "pids.max": "99",
    }


def test_cgroup_v1_sets_memory_before_memsw() -> None:
    """The kernel rejects a memsw limit below the memory limit."""
    assert list(render_limit_files(ALL, is_unified=False).items()) == [
        ("memory.limit_in_bytes", "1073741824"),
        ("memory.memsw.limit_in_bytes", "1073741824"),
        ("cpu.cfs_period_us", "100000"),
        ("cpu.cfs_quota_us", "150000"),
        ("pids.max", "99"),
    ]


def test_only_limits_that_are_set_are_written() -> None:
    assert render_limit_files(CgroupLimits(pids=5), is_unified=True) == {"pids.max": "5"}
