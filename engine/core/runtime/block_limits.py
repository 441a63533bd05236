"""Block I/O limits of a running container, as writes to its cgroup's files.

Source:  the kernel's documentation of blkio (version 1) and io (version 2).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

# Part of the runtime's configuration -> (file of version 1, key of version 2's io.max).
_THROTTLES = {
    "throttleReadBpsDevice": ("blkio.throttle.read_bps_device", "rbps"),
    "throttleWriteBpsDevice": ("blkio.throttle.write_bps_device", "wbps"),
    "throttleReadIOPSDevice": ("blkio.throttle.read_iops_device", "riops"),
    "throttleWriteIOPSDevice": ("blkio.throttle.write_iops_device", "wiops"),
}


def with_removed_limits(before: Mapping[str, Any], after: Mapping[str, Any]) -> dict[str, Any]:
    """Return the limits to set, with a rate of 0 for each device whose limit was removed."""
    block = dict(after.get("blockIO", {}))
    for name in _THROTTLES:
        limited = {(throttle["major"], throttle["minor"]) for throttle in block.get(name, ())}
        removed = [
            {**throttle, "rate": 0}
            for throttle in before.get("blockIO", {}).get(name, ())
            if (throttle["major"], throttle["minor"]) not in limited
        ]
        if removed:
            block[name] = [*block.get(name, ()), *removed]
    return {**after, "blockIO": block} if block else dict(after)


def cgroup_writes(block: Mapping[str, Any], *, unified: bool) -> Iterator[tuple[str, str]]:
    """Yield (file, line) for each device limit; `unified` means version 2. Rate 0 removes it."""
    for name, (v1_file, key) in _THROTTLES.items():
        for throttle in block.get(name, ()):
            device, rate = f"{throttle['major']}:{throttle['minor']}", throttle["rate"]
            if unified:
                yield "io.max", f"{device} {key}={rate or 'max'}"
            else:
                yield v1_file, f"{device} {rate}"
