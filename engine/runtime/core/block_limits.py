"""Translate block I/O throttling limits into writes to a running container's cgroup files.

Source:  the kernel's documentation of the blkio (cgroup v1) and io (cgroup v2) controllers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

# Maps each field of the OCI spec's blockIO to its cgroup v1 file and its key in v2's io.max.
_THROTTLES = {
    "throttleReadBpsDevice": ("blkio.throttle.read_bps_device", "rbps"),
    "throttleWriteBpsDevice": ("blkio.throttle.write_bps_device", "wbps"),
    "throttleReadIOPSDevice": ("blkio.throttle.read_iops_device", "riops"),
    "throttleWriteIOPSDevice": ("blkio.throttle.write_iops_device", "wiops"),
}


def reset_removed_limits(
    old_limits: Mapping[str, Any], new_limits: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the limits to set, with a rate of 0 for each device whose limit was removed."""
    block_io = dict(new_limits.get("blockIO", {}))
    for name in _THROTTLES:
        throttled_devices = {
            (throttle["major"], throttle["minor"]) for throttle in block_io.get(name, ())
        }
        removed = [
            {**throttle, "rate": 0}
            for throttle in old_limits.get("blockIO", {}).get(name, ())
            if (throttle["major"], throttle["minor"]) not in throttled_devices
        ]
        if removed:
            block_io[name] = [*block_io.get(name, ()), *removed]
    return {**new_limits, "blockIO": block_io} if block_io else dict(new_limits)


def iter_cgroup_writes(block_io: Mapping[str, Any], *, unified: bool) -> Iterator[tuple[str, str]]:
    """Yield (file, line) for each device limit; `unified` means cgroup v2. Rate 0 is unlimited."""
    for name, (v1_file, key) in _THROTTLES.items():
        for throttle in block_io.get(name, ()):
            device, rate = f"{throttle['major']}:{throttle['minor']}", throttle["rate"]
            if unified:
                yield "io.max", f"{device} {key}={rate or 'max'}"
            else:
                yield v1_file, f"{device} {rate}"
