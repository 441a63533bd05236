"""Statistics of a container (Engine API 1.56).

Timestamps are in RFC 3339 format, CPU times in nanoseconds, and memory and traffic in bytes.
Values that the host's cgroup version does not provide are omitted.
"""

from __future__ import annotations

from msgspec import UNSET, Struct, UnsetType, field

from skep.process.times import ZERO_TIME


class PidsStats(Struct, frozen=True, kw_only=True):
    """The number of processes and threads, and its limit."""

    current: int | UnsetType = UNSET
    limit: int | UnsetType = UNSET


class BlkioStatEntry(Struct, frozen=True):
    """A block I/O counter for one device and operation."""

    major: int
    minor: int
    op: str
    value: int


class BlkioStats(Struct, frozen=True, kw_only=True):
    """Block I/O statistics by device."""

    io_service_bytes_recursive: list[BlkioStatEntry] | None = None
    io_serviced_recursive: list[BlkioStatEntry] | None = None
    io_queue_recursive: list[BlkioStatEntry] | None = None
    io_service_time_recursive: list[BlkioStatEntry] | None = None
    io_wait_time_recursive: list[BlkioStatEntry] | None = None
    io_merged_recursive: list[BlkioStatEntry] | None = None
    io_time_recursive: list[BlkioStatEntry] | None = None
    sectors_recursive: list[BlkioStatEntry] | None = None


class CpuUsage(Struct, frozen=True, kw_only=True):
    """A container's CPU time."""

    total_usage: int = 0
    percpu_usage: list[int] | UnsetType = UNSET
    usage_in_kernelmode: int = 0
    usage_in_usermode: int = 0


class ThrottlingData(Struct, frozen=True, kw_only=True):
    """How often, and for how long, the CPU quota throttled a container."""

    periods: int = 0
    throttled_periods: int = 0
    throttled_time: int = 0


class CpuStats(Struct, frozen=True, kw_only=True):
    """CPU times of a container and of the whole machine."""

    cpu_usage: CpuUsage = CpuUsage()
    system_cpu_usage: int | UnsetType = UNSET
    online_cpus: int | UnsetType = UNSET
    throttling_data: ThrottlingData = ThrottlingData()


class MemoryStats(Struct, frozen=True, kw_only=True):
    """Current and peak memory usage, the cgroup's detailed counters, and the limit."""

    usage: int | UnsetType = UNSET
    max_usage: int | UnsetType = UNSET
    stats: dict[str, int] | UnsetType = UNSET
    failcnt: int | UnsetType = UNSET
    limit: int | UnsetType = UNSET


class NetworkStats(Struct, frozen=True, kw_only=True):
    """Traffic of one interface, as the container sees it."""

    rx_bytes: int
    rx_packets: int
    rx_errors: int
    rx_dropped: int
    tx_bytes: int
    tx_packets: int
    tx_errors: int
    tx_dropped: int


class StorageStats(Struct, frozen=True):
    """Windows storage statistics; always empty."""


class ContainerStatsResponse(Struct, frozen=True, kw_only=True):
    """GET /containers/{id}/stats: one sample, with the CPU statistics of the previous sample."""

    id: str
    name: str
    os_type: str | UnsetType = UNSET
    read: str = ZERO_TIME
    cpu_stats: CpuStats = CpuStats()
    memory_stats: MemoryStats = MemoryStats()
    networks: dict[str, NetworkStats] | UnsetType = UNSET
    pids_stats: PidsStats = PidsStats()
    blkio_stats: BlkioStats = field(default_factory=BlkioStats)
    num_procs: int = 0
    storage_stats: StorageStats = StorageStats()
    preread: str = ZERO_TIME
    precpu_stats: CpuStats = CpuStats()
