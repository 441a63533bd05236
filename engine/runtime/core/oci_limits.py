"""Validate a container's resource limits, and convert them to the OCI format.

The valid ranges and the error messages match Docker's, since clients display the messages.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from engine.runtime.core.kernel_features import Device, KernelFeatures
from engine.runtime.core.oci_devices import check_device_requests
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig, ThrottleDevice, Ulimit
from skep.api.types.resources import NANO_CPUS_PER_CPU

_MIN_MEMORY_BYTES = 6 << 20
_PERIOD_US = 100_000
_MAX_PERIOD_US = 1_000_000
_MIN_QUOTA_US = 1000
_MAX_CPUSET = 8192
_ULIMITS = frozenset(
    [
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ]
)
_CPUSET = re.compile(r"(\d{1,10}(-\d{1,10})?)?(,(\d{1,10}(-\d{1,10})?)?)*")
_UNSUPPORTED_WARNING = "Your kernel does not support {}. {} discarded."


def check_limits(host_config: HostConfig, features: KernelFeatures) -> tuple[HostConfig, list[str]]:
    """Validate limits, apply defaults and drop unsupported ones; return (config, warnings).

    Errors:  InvalidArgument with Docker's message.
    """
    warnings: list[str] = []
    if host_config.CpuShares < 0:
        raise InvalidArgument(
            f"invalid CPU shares ({host_config.CpuShares}): value must be a positive integer"
        )
    host_config = _check_windows_limits(host_config, warnings)
    host_config = _check_memory(host_config, features, warnings)
    host_config = _check_swap(host_config, features, warnings)
    host_config = _check_cpu(host_config, features, warnings)
    host_config = _check_other_limits(host_config, features, warnings)
    check_ulimits(host_config.Ulimits or [])
    check_device_requests(host_config.Devices or [], host_config.DeviceCgroupRules or [])
    return host_config, warnings


def check_ulimits(limits: Sequence[Ulimit]) -> None:
    """Raise InvalidArgument for an unknown name, or a soft limit above the hard one."""
    for limit in limits:
        if limit.Name not in _ULIMITS:
            raise InvalidArgument(f"invalid ulimit type: {limit.Name}")
        if limit.Hard != -1 and (limit.Soft == -1 or limit.Soft > limit.Hard):
            raise InvalidArgument(
                "ulimit soft limit must be less than or equal to hard limit: "
                f"{limit.Soft} > {limit.Hard}"
            )


def _check_windows_limits(host_config: HostConfig, warnings: list[str]) -> HostConfig:
    if host_config.IOMaximumIOps > 0 or host_config.IOMaximumBandwidth > 0:
        raise InvalidArgument(
            "Invalid QoS settings: linux does not support configuration of maximum IOPs "
            "or bandwidth"
        )
    if host_config.CpuPercent > 0:
        warnings.append("linux does not support CPU percent. Percent discarded.")
        return replace(host_config, CpuPercent=0)
    return host_config


def _check_memory(
    host_config: HostConfig, features: KernelFeatures, warnings: list[str]
) -> HostConfig:
    if host_config.Memory and host_config.Memory < _MIN_MEMORY_BYTES:
        raise InvalidArgument("Minimum memory limit allowed is 6MB")
    if host_config.Memory and "memory" not in features.controllers:
        warnings.append(
            "Your kernel does not support memory limit capabilities or the cgroup is not mounted. "
            "Limitation discarded."
        )
        host_config = replace(host_config, Memory=0, MemorySwap=-1)
    if host_config.MemoryReservation:
        if "memory" not in features.controllers:
            warnings.append(
                "Your kernel does not support memory soft limit capabilities or the cgroup is not "
                "mounted. Limitation discarded."
            )
            host_config = replace(host_config, MemoryReservation=0)
        elif host_config.MemoryReservation < _MIN_MEMORY_BYTES:
            raise InvalidArgument("Minimum memory reservation allowed is 6MB")
        elif 0 < host_config.Memory < host_config.MemoryReservation:
            raise InvalidArgument(
                "Minimum memory limit can not be less than memory reservation limit, see usage"
            )
    if host_config.OomKillDisable:
        if not features.has_oom_kill_disable:
            warnings.append(_UNSUPPORTED_WARNING.format("OomKillDisable", "OomKillDisable"))
            host_config = replace(host_config, OomKillDisable=None)
        elif not host_config.Memory:
            warnings.append(
                "OOM killer is disabled for the container, but no memory limit is set, this can "
                "result in the system running out of resources."
            )
    return host_config


def _check_swap(
    host_config: HostConfig, features: KernelFeatures, warnings: list[str]
) -> HostConfig:
    if host_config.Memory > 0 and host_config.MemorySwap == 0:
        host_config = replace(host_config, MemorySwap=host_config.Memory * 2)
    if host_config.Memory > 0 and host_config.MemorySwap != -1 and not features.has_swap_limit:
        warnings.append(
            "Your kernel does not support swap limit capabilities or the cgroup is not mounted. "
            "Memory limited without swap."
        )
        host_config = replace(host_config, MemorySwap=-1)
    if host_config.Memory > 0 and 0 < host_config.MemorySwap < host_config.Memory:
        raise InvalidArgument(
            "Minimum memoryswap limit should be larger than memory limit, see usage"
        )
    if host_config.Memory == 0 and host_config.MemorySwap > 0:
        raise InvalidArgument(
            "You should always set the Memory limit when using Memoryswap limit, see usage"
        )
    if host_config.MemorySwappiness == -1:
        host_config = replace(host_config, MemorySwappiness=None)
    if host_config.MemorySwappiness is not None:
        if not 0 <= host_config.MemorySwappiness <= 100:
            raise InvalidArgument(
                f"Invalid value: {host_config.MemorySwappiness}, "
                "valid memory swappiness range is 0-100"
            )
        if not features.has_swappiness:
            warnings.append(
                "Your kernel does not support memory swappiness capabilities or the cgroup is not "
                "mounted. Memory swappiness discarded."
            )
            host_config = replace(host_config, MemorySwappiness=None)
    return host_config


def _check_cpu(
    host_config: HostConfig, features: KernelFeatures, warnings: list[str]
) -> HostConfig:
    if host_config.NanoCpus:
        for name, value in (
            ("CPU Period", host_config.CpuPeriod),
            ("CPU Quota", host_config.CpuQuota),
        ):
            if value:
                raise InvalidArgument(
                    f"Conflicting options: Nano CPUs and {name} cannot both be set."
                )
        if not 0 < host_config.NanoCpus <= features.cpus * NANO_CPUS_PER_CPU:
            raise InvalidArgument(
                f"Range of CPUs is from 0.01 to {features.cpus}.00, "
                f"as there are only {features.cpus} CPUs available"
            )
    if host_config.CpuPeriod and not 1000 <= host_config.CpuPeriod <= 1_000_000:
        raise InvalidArgument(
            "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)"
        )
    if 0 < host_config.CpuQuota < 1000:
        raise InvalidArgument("CPU cfs quota can not be less than 1ms (i.e. 1000)")
    if "cpu" not in features.controllers and (
        host_config.NanoCpus or host_config.CpuQuota or host_config.CpuShares
    ):
        warnings.append(
            "Your kernel does not support CPU limits or the cgroup is not mounted. "
            "CPU limits discarded."
        )
        host_config = replace(host_config, NanoCpus=0, CpuQuota=0, CpuPeriod=0, CpuShares=0)
    _check_cpuset(host_config.CpusetCpus, features.online_cpus, "cpus", "CPUs")
    _check_cpuset(host_config.CpusetMems, features.online_mems, "mems", "memory nodes")
    return host_config


def _check_other_limits(
    host_config: HostConfig, features: KernelFeatures, warnings: list[str]
) -> HostConfig:
    if host_config.PidsLimit and "pids" not in features.controllers:
        warnings.append(
            "Your kernel does not support PIDs limit capabilities or the cgroup is not mounted. "
            "PIDs limit discarded."
        )
        host_config = replace(host_config, PidsLimit=None)
    if host_config.BlkioWeight:
        if not 10 <= host_config.BlkioWeight <= 1000:
            raise InvalidArgument("Range of blkio weight is from 10 to 1000")
        if not features.has_blkio_weight:
            warnings.append(
                "Your kernel does not support Block I/O weight or the cgroup is not mounted. "
                "Weight discarded."
            )
            host_config = replace(host_config, BlkioWeight=0)
    if host_config.BlkioWeightDevice and not features.has_blkio_weight:
        warnings.append(
            "Your kernel does not support Block I/O weight_device or the cgroup is not mounted. "
            "Weight-device discarded."
        )
        host_config = replace(host_config, BlkioWeightDevice=None)
    for device in _list_throttled_devices(host_config):
        if device.Rate < 0:
            raise InvalidArgument(f"invalid rate for device: {device.Path}:{device.Rate}")
    if not -1000 <= host_config.OomScoreAdj <= 1000:
        raise InvalidArgument(
            f"Invalid value {host_config.OomScoreAdj}, range for oom score adj is [-1000, 1000]"
        )
    if host_config.ShmSize < 0:
        raise InvalidArgument("SHM size can not be less than 0")
    return host_config


def _check_cpuset(text: str, available: frozenset[int], kind: str, noun: str) -> None:
    if not text:
        return
    requested = parse_cpuset(text)
    if requested is None:
        raise InvalidArgument(f"Invalid value {text} for cpuset {kind}")
    if not requested <= available:
        formatted = format_cpuset(available)
        raise InvalidArgument(
            f"Requested {noun} are not available - requested {text}, available: {formatted}"
        )


def parse_cpuset(text: str) -> frozenset[int] | None:
    """Parse a cpuset list such as "0-2,7"; return None if it is malformed or exceeds 8191.

    Ranges are validated before expansion, so "0-4294967295" cannot exhaust memory (CVE-2018-20699).
    """
    if len(text) > 4096 or not _CPUSET.fullmatch(text):
        return None
    numbers: set[int] = set()
    for part in filter(None, text.split(",")):
        first, _, last = part.partition("-")
        low, high = int(first), int(last or first)
        if low > high or high >= _MAX_CPUSET:
            return None
        numbers.update(range(low, high + 1))
    return frozenset(numbers)


def format_cpuset(numbers: frozenset[int]) -> str:
    """Format numbers as a cpuset list, such as "0-2,7"."""
    ranges: list[list[int]] = []
    for number in sorted(numbers):
        if ranges and number == ranges[-1][1] + 1:
            ranges[-1][1] = number
        else:
            ranges.append([number, number])
    return ",".join(str(low) if low == high else f"{low}-{high}" for low, high in ranges)


def build_resources(
    host_config: HostConfig, features: KernelFeatures, block_devices: Mapping[str, Device]
) -> dict[str, Any]:
    """Return `linux.resources` of the OCI spec, omitting limits that are 0 or unset.

    `block_devices` maps each path in the block I/O limits to its device.
    """
    resources = {
        "memory": _build_memory(host_config, features),
        "cpu": _build_cpu(host_config),
        "pids": _build_pids(host_config),
        "blockIO": _build_block_io(host_config, block_devices),
    }
    return {name: limits for name, limits in resources.items() if limits}


def _build_memory(host_config: HostConfig, features: KernelFeatures) -> dict[str, Any]:
    limits: dict[str, Any] = {}
    if host_config.Memory > 0:
        limits["limit"] = host_config.Memory
        if host_config.MemorySwap and features.has_swap_limit:
            limits["swap"] = host_config.MemorySwap
    if host_config.MemoryReservation > 0:
        limits["reservation"] = host_config.MemoryReservation
    if host_config.MemorySwappiness is not None:
        limits["swappiness"] = host_config.MemorySwappiness
    if host_config.OomKillDisable:
        limits["disableOOMKiller"] = True
    return limits


def _build_cpu(host_config: HostConfig) -> dict[str, Any]:
    quota, period = host_config.CpuQuota, host_config.CpuPeriod
    if host_config.NanoCpus:
        period, quota = _to_period_and_quota(host_config.NanoCpus)
    limits = {
        "shares": host_config.CpuShares,
        "quota": quota,
        "period": period,
        "realtimeRuntime": host_config.CpuRealtimeRuntime,
        "realtimePeriod": host_config.CpuRealtimePeriod,
        "cpus": host_config.CpusetCpus,
        "mems": host_config.CpusetMems,
    }
    return {name: value for name, value in limits.items() if value}


def _to_period_and_quota(nano_cpus: int) -> tuple[int, int]:
    """Convert NanoCpus to a CFS period and quota in µs; tiny values need the longest period."""
    period = _PERIOD_US
    if nano_cpus * period < _MIN_QUOTA_US * NANO_CPUS_PER_CPU:
        period = _MAX_PERIOD_US
    return period, max(nano_cpus * period // NANO_CPUS_PER_CPU, _MIN_QUOTA_US)


def _build_pids(host_config: HostConfig) -> dict[str, Any]:
    if not host_config.PidsLimit:
        return {}
    return {"limit": host_config.PidsLimit if host_config.PidsLimit > 0 else -1}


def block_device_paths(host_config: HostConfig) -> list[str]:
    """Return the paths of the devices that have block I/O limits."""
    weighted = [device.Path for device in host_config.BlkioWeightDevice or []]
    return [*weighted, *(device.Path for device in _list_throttled_devices(host_config))]


def _list_throttled_devices(host_config: HostConfig) -> list[ThrottleDevice]:
    lists = (
        host_config.BlkioDeviceReadBps,
        host_config.BlkioDeviceWriteBps,
        host_config.BlkioDeviceReadIOps,
        host_config.BlkioDeviceWriteIOps,
    )
    return [device for devices in lists for device in devices or []]


def _build_block_io(host_config: HostConfig, block_devices: Mapping[str, Device]) -> dict[str, Any]:
    limits: dict[str, Any] = {}
    if host_config.BlkioWeight:
        limits["weight"] = host_config.BlkioWeight
    if host_config.BlkioWeightDevice:
        limits["weightDevice"] = [
            _get_device_numbers(device.Path, block_devices) | {"weight": device.Weight}
            for device in host_config.BlkioWeightDevice
        ]
    throttles: tuple[tuple[str, list[ThrottleDevice] | None], ...] = (
        ("throttleReadBpsDevice", host_config.BlkioDeviceReadBps),
        ("throttleWriteBpsDevice", host_config.BlkioDeviceWriteBps),
        ("throttleReadIOPSDevice", host_config.BlkioDeviceReadIOps),
        ("throttleWriteIOPSDevice", host_config.BlkioDeviceWriteIOps),
    )
    for name, devices in throttles:
        entries = [
            _get_device_numbers(device.Path, block_devices) | {"rate": device.Rate}
            for device in devices or []
        ]
        if entries:
            limits[name] = entries
    return limits


def _get_device_numbers(path: str, block_devices: Mapping[str, Device]) -> dict[str, int]:
    device = block_devices.get(path)
    if device is None:
        raise InvalidArgument(f"no such device: {path}")
    return {"major": device.major, "minor": device.minor}
