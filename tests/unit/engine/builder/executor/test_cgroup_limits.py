"""Limits of a build as files, for both versions of control groups."""

from __future__ import annotations

from engine.builder.executor.cgroup_limits import CgroupLimits, limit_files

ALL = CgroupLimits(memory_bytes=1 << 30, cpus=1.5, pids=99)


def test_version_2_counts_swap_apart() -> None:
    assert {
        "memory.max": "1073741824",
        "memory.swap.max": "0",
        "cpu.max": "150000 100000",
        "pids.max": "99",
    } == limit_files(ALL, is_unified=True)


def test_version_1_gets_memory_before_its_sum_with_swap() -> None:
    """The kernel refuses a sum below the limit of memory."""
    assert [
        ("memory.limit_in_bytes", "1073741824"),
        ("memory.memsw.limit_in_bytes", "1073741824"),
        ("cpu.cfs_period_us", "100000"),
        ("cpu.cfs_quota_us", "150000"),
        ("pids.max", "99"),
    ] == list(limit_files(ALL, is_unified=False).items())


def test_only_limits_that_are_set_are_written() -> None:
    assert {"pids.max": "5"} == limit_files(CgroupLimits(pids=5), is_unified=True)
