"""Parse a container's cgroup v1 or v2 counters into the API's stats.

Source:  Engine API 1.56, ContainerStatsResponse. Files map to fields as in Docker, so that clients
         compute the same usage figures for both engines.
"""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import UNSET, Struct

from skep.api.types.stats import (
    BlkioStatEntry,
    BlkioStats,
    CpuStats,
    CpuUsage,
    MemoryStats,
    NetworkStats,
    PidsStats,
    ThrottlingData,
)
from skep.process.times import MICROSECOND_NS

_TICK_NS = 10_000_000
# The columns of /proc/stat that add up to total CPU time: user nice system idle iowait irq softirq.
_CPU_FIELD_COUNT = 7
_NO_LIMIT = (1 << 64) - 1


class StatsSample(Struct, frozen=True, kw_only=True):
    """A snapshot of a container's counters, taken at the Unix time `read_ns`."""

    read_ns: int
    cpu: CpuStats
    memory: MemoryStats
    pids: PidsStats
    blkio: BlkioStats
    networks: dict[str, NetworkStats]


def parse_sample(
    *,
    version: int,
    files: Mapping[str, str],
    net_dev: str,
    cpu_stat: str,
    read_ns: int,
    host_memory_bytes: int,
) -> StatsSample:
    """Parse a sample from the contents of cgroup and /proc files; missing values count as 0."""
    parse_cpu, parse_memory, parse_blkio = (
        (_parse_cpu_v2, _parse_memory_v2, _parse_blkio_v2)
        if version == 2
        else (_parse_cpu_v1, _parse_memory_v1, _parse_blkio_v1)
    )
    system_ns, online_cpus = _parse_host_cpu(cpu_stat)
    usage, throttling = parse_cpu(files)
    return StatsSample(
        read_ns=read_ns,
        cpu=CpuStats(
            cpu_usage=usage,
            system_cpu_usage=system_ns,
            online_cpus=online_cpus,
            throttling_data=throttling,
        ),
        memory=parse_memory(files, host_memory_bytes),
        pids=_parse_pids(files, version),
        blkio=parse_blkio(files),
        networks=parse_net_dev(net_dev),
    )


def parse_net_dev(text: str) -> dict[str, NetworkStats]:
    """Parse /proc/PID/net/dev into traffic counters for each interface except `lo`."""
    networks = {}
    for line in text.splitlines():
        name, colon, counters = line.partition(":")
        fields = counters.split()
        if not colon or len(fields) < 12 or name.strip() == "lo":
            continue
        numbers = [int(item) for item in fields]
        networks[name.strip()] = NetworkStats(
            rx_bytes=numbers[0],
            rx_packets=numbers[1],
            rx_errors=numbers[2],
            rx_dropped=numbers[3],
            tx_bytes=numbers[8],
            tx_packets=numbers[9],
            tx_errors=numbers[10],
            tx_dropped=numbers[11],
        )
    return networks


def _parse_host_cpu(text: str) -> tuple[int, int]:
    """Return (total CPU time in nanoseconds, number of online CPUs) from /proc/stat."""
    lines = [line.split() for line in text.splitlines() if line.startswith("cpu")]
    total = sum(int(item) for item in lines[0][1 : _CPU_FIELD_COUNT + 1]) * _TICK_NS if lines else 0
    return total, len(lines) - 1


def _parse_pids(files: Mapping[str, str], version: int) -> PidsStats:
    """Return the PID count and limit. If unlimited, the limit is unset (cgroup v1) or 2^64-1."""
    limit = files.get("pids.max", "max").strip()
    no_limit = _NO_LIMIT if version == 2 else UNSET
    return PidsStats(
        current=_read_int(files, "pids.current"), limit=no_limit if limit == "max" else int(limit)
    )


def _parse_cpu_v1(files: Mapping[str, str]) -> tuple[CpuUsage, ThrottlingData]:
    ticks = parse_flat_keyed(files.get("cpuacct.stat", ""))
    cpu_stat = parse_flat_keyed(files.get("cpu.stat", ""))
    usage = CpuUsage(
        total_usage=_read_int(files, "cpuacct.usage"),
        percpu_usage=[int(item) for item in files.get("cpuacct.usage_percpu", "").split()],
        usage_in_kernelmode=ticks.get("system", 0) * _TICK_NS,
        usage_in_usermode=ticks.get("user", 0) * _TICK_NS,
    )
    return usage, ThrottlingData(
        periods=cpu_stat.get("nr_periods", 0),
        throttled_periods=cpu_stat.get("nr_throttled", 0),
        throttled_time=cpu_stat.get("throttled_time", 0),
    )


def _parse_cpu_v2(files: Mapping[str, str]) -> tuple[CpuUsage, ThrottlingData]:
    stat = parse_flat_keyed(files.get("cpu.stat", ""))
    usage = CpuUsage(
        total_usage=stat.get("usage_usec", 0) * MICROSECOND_NS,
        usage_in_kernelmode=stat.get("system_usec", 0) * MICROSECOND_NS,
        usage_in_usermode=stat.get("user_usec", 0) * MICROSECOND_NS,
    )
    return usage, ThrottlingData(
        periods=stat.get("nr_periods", 0),
        throttled_periods=stat.get("nr_throttled", 0),
        throttled_time=stat.get("throttled_usec", 0) * MICROSECOND_NS,
    )


def _parse_memory_v1(files: Mapping[str, str], host_memory_bytes: int) -> MemoryStats:
    return MemoryStats(
        usage=_read_int(files, "memory.usage_in_bytes"),
        max_usage=_read_int(files, "memory.max_usage_in_bytes"),
        stats=parse_flat_keyed(files.get("memory.stat", "")),
        failcnt=_read_int(files, "memory.failcnt") or UNSET,
        limit=min(
            _read_int(files, "memory.limit_in_bytes") or host_memory_bytes, host_memory_bytes
        ),
    )


def _parse_memory_v2(files: Mapping[str, str], host_memory_bytes: int) -> MemoryStats:
    limit = files.get("memory.max", "max").strip()
    return MemoryStats(
        usage=_read_int(files, "memory.current"),
        stats=parse_flat_keyed(files.get("memory.stat", "")),
        failcnt=parse_flat_keyed(files.get("memory.events", "")).get("oom") or UNSET,
        limit=host_memory_bytes if limit == "max" else min(int(limit), host_memory_bytes),
    )


def _parse_blkio_v1(files: Mapping[str, str]) -> BlkioStats:
    return BlkioStats(
        io_service_bytes_recursive=_parse_blkio_entries_v1(
            files.get("blkio.throttle.io_service_bytes_recursive", "")
        ),
        io_serviced_recursive=_parse_blkio_entries_v1(
            files.get("blkio.throttle.io_serviced_recursive", "")
        ),
        io_queue_recursive=[],
        io_service_time_recursive=[],
        io_wait_time_recursive=[],
        io_merged_recursive=[],
        io_time_recursive=[],
        sectors_recursive=[],
    )


def _parse_blkio_entries_v1(text: str) -> list[BlkioStatEntry]:
    """Parse rows such as "8:0 Read 4096", skipping the final "Total" line."""
    rows = (line.split() for line in text.splitlines())
    return [
        BlkioStatEntry(*_parse_device(device), op, int(value))
        for device, op, value in (row for row in rows if len(row) == 3)
    ]


def _parse_blkio_v2(files: Mapping[str, str]) -> BlkioStats:
    """Parse the rows of io.stat, such as "8:0 rbytes=4096 wbytes=0 …"."""
    entries = []
    for line in files.get("io.stat", "").splitlines():
        device, *fields = line.split()
        if ":" not in device:
            continue
        counters = dict(item.split("=", 1) for item in fields if "=" in item)
        for op, key in (("read", "rbytes"), ("write", "wbytes")):
            if key in counters:
                entries.append(BlkioStatEntry(*_parse_device(device), op, int(counters[key])))
    return BlkioStats(io_service_bytes_recursive=entries)


def _parse_device(text: str) -> tuple[int, int]:
    major, _, minor = text.partition(":")
    return int(major), int(minor)


def parse_flat_keyed(text: str) -> dict[str, int]:
    """Parse a flat-keyed cgroup file, whose lines consist of a name and a number."""
    rows = (line.partition(" ") for line in text.splitlines())
    return {name: int(value) for name, _, value in rows if value.strip().isdecimal()}


def _read_int(files: Mapping[str, str], name: str) -> int:
    text = files.get(name, "").strip()
    return int(text) if text.isdecimal() else 0
