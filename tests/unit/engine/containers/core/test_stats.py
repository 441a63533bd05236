"""Parse container stats from cgroup v1 and v2 files."""

from __future__ import annotations

from pathlib import Path

import pytest

from engine.containers.core.stats import StatsSample, parse_net_dev, parse_sample
from skep.api.types.stats import BlkioStatEntry, CpuUsage, NetworkStats, PidsStats, ThrottlingData

DATA = Path(__file__).parents[4] / "data"
HOST_MEMORY_BYTES = 1 << 30
NET_DEV = """Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo
    lo:     100       1    0    0    0     0          0         0      100       1    0    0    0 0
  eth0:    1296      16    1    2    0     0          0         0      700       9    3    4    0 0
"""
CPU_STAT = """cpu  100 0 50 800 10 5 5 30 0 0
cpu0 50 0 25 400 5 2 3 15 0 0
cpu1 50 0 25 400 5 3 2 15 0 0
intr 1
"""


def sample(version: int, host_memory_bytes: int = HOST_MEMORY_BYTES) -> StatsSample:
    """Parse the sample files of a cgroup version."""
    directory = DATA / f"cgroup_v{version}"
    return parse_sample(
        version=version,
        files={path.name: path.read_text() for path in directory.iterdir()},
        net_dev=NET_DEV,
        cpu_stat=CPU_STAT,
        read_ns=1,
        host_memory_bytes=host_memory_bytes,
    )


def test_cgroup_v1_cpu_usage() -> None:
    """Total usage is in nanoseconds, user and system time in ticks of 10 ms."""
    cpu = sample(1).cpu

    assert cpu.cpu_usage == CpuUsage(
        total_usage=842_190_908,
        percpu_usage=[840_452_615, 1_738_293],
        usage_in_kernelmode=30_000_000,
        usage_in_usermode=810_000_000,
    )
    expected = ThrottlingData(periods=10, throttled_periods=2, throttled_time=3000)
    assert cpu.throttling_data == expected


def test_cgroup_v2_cpu_usage() -> None:
    """Microseconds become nanoseconds; there is no per-CPU usage."""
    cpu = sample(2).cpu

    assert cpu.cpu_usage == CpuUsage(
        total_usage=1_250_000_000,
        usage_in_kernelmode=250_000_000,
        usage_in_usermode=1_000_000_000,
    )
    expected = ThrottlingData(periods=20, throttled_periods=3, throttled_time=4_500_000)
    assert cpu.throttling_data == expected


@pytest.mark.parametrize("version", [1, 2])
def test_system_cpu_usage_comes_from_proc_stat(version: int) -> None:
    """It is the sum of the first seven fields, in nanoseconds; clients divide by it."""
    cpu = sample(version).cpu

    assert cpu.system_cpu_usage == 970 * 10_000_000
    assert cpu.online_cpus == 2


def test_cgroup_v1_memory_usage() -> None:
    """Without a limit, the host's memory is reported; clients subtract total_inactive_file."""
    memory = sample(1).memory

    assert (memory.usage, memory.max_usage, memory.failcnt) == (544_768, 3_796_992, 5)
    assert memory.limit == HOST_MEMORY_BYTES
    assert memory.stats
    assert memory.stats["total_inactive_file"] == 1024


def test_cgroup_v2_memory_usage() -> None:
    """Clients subtract inactive_file."""
    memory = sample(2).memory

    assert (memory.usage, memory.limit, memory.failcnt) == (8 << 20, 64 << 20, 2)
    assert memory.stats
    assert memory.stats["inactive_file"] == 1 << 20


def test_pids_count_and_limit() -> None:
    """Under cgroup v2, no limit is reported as the largest number."""
    assert sample(1).pids == PidsStats(current=1, limit=50)
    assert sample(2).pids == PidsStats(current=4, limit=(1 << 64) - 1)


def test_cgroup_v1_omits_an_unlimited_pids_limit() -> None:
    """Docker does the same."""
    parsed = parse_sample(
        version=1,
        files={"pids.current": "1", "pids.max": "max"},
        net_dev="",
        cpu_stat="",
        read_ns=1,
        host_memory_bytes=HOST_MEMORY_BYTES,
    )

    assert parsed.pids == PidsStats(current=1)


def test_block_io_by_device() -> None:
    """The total over all devices is skipped."""
    old, new = sample(1).blkio, sample(2).blkio

    assert old.io_service_bytes_recursive == [
        BlkioStatEntry(8, 0, "Read", 4096),
        BlkioStatEntry(8, 0, "Write", 0),
        BlkioStatEntry(8, 0, "Total", 4096),
    ]
    assert old.io_serviced_recursive == [BlkioStatEntry(8, 0, "Read", 1)]
    assert new.io_service_bytes_recursive == [
        BlkioStatEntry(8, 0, "read", 4096),
        BlkioStatEntry(8, 0, "write", 8192),
        BlkioStatEntry(253, 1, "read", 512),
        BlkioStatEntry(253, 1, "write", 0),
    ]


def test_network_stats_by_interface_omit_loopback() -> None:
    expected = NetworkStats(
        rx_bytes=1296, rx_packets=16, rx_errors=1, rx_dropped=2,
        tx_bytes=700, tx_packets=9, tx_errors=3, tx_dropped=4,
    )  # fmt: skip

    assert parse_net_dev(NET_DEV) == {"eth0": expected}


@pytest.mark.parametrize("version", [1, 2])
def test_missing_files_count_as_zero(version: int) -> None:
    """The kernel may lack a controller, or the cgroup may have been removed."""
    empty = parse_sample(
        version=version,
        files={},
        net_dev="",
        cpu_stat="",
        read_ns=1,
        host_memory_bytes=HOST_MEMORY_BYTES,
    )

    assert empty.cpu.cpu_usage.total_usage == 0
    assert empty.memory.limit == HOST_MEMORY_BYTES
    assert empty.networks == {}
