"""Apply an update of limits to a host configuration.

Messages are Docker's, since clients display them.
"""

from __future__ import annotations

from msgspec.structs import replace

from api.errors import Conflict, InvalidArgument
from api.types.containers import HostConfig
from api.types.update import ContainerUpdateRequest
from api.versions import Version

# 0 and "" leave the limit unchanged.
_PLAIN = (
    "BlkioWeight",
    "CpuShares",
    "CpuPeriod",
    "CpuQuota",
    "CpuRealtimePeriod",
    "CpuRealtimeRuntime",
    "NanoCpus",
    "CpusetCpus",
    "CpusetMems",
    "Memory",
    "MemoryReservation",
    "MemorySwap",
)

# Lists of devices: a missing list leaves the limits unchanged, an empty one removes them.
_BY_DEVICE = (
    "BlkioWeightDevice",
    "BlkioDeviceReadBps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteIOps",
)
_PIDS_SINCE = (1, 40)
_BY_DEVICE_SINCE = (1, 55)


def without_ignored_fields(
    asked: ContainerUpdateRequest, version: Version
) -> ContainerUpdateRequest:
    """Return the request without fields that its API version ignores."""
    if version < _PIDS_SINCE:
        asked = replace(asked, PidsLimit=None)
    if version < _BY_DEVICE_SINCE:
        asked = replace(asked, **dict.fromkeys(_BY_DEVICE))
    return asked


def apply_update(host: HostConfig, asked: ContainerUpdateRequest) -> HostConfig:
    """Return the host configuration after an update, with the same checks as at creation.

    Errors:  Conflict if the change contradicts present limits, InvalidArgument if it contradicts
             itself.
    """
    _check_cpu(host, asked)
    _check_memory(host, asked)
    changes = {name: value for name in _PLAIN if (value := getattr(asked, name))}
    for name in _BY_DEVICE:
        if (devices := getattr(asked, name)) is not None:
            changes[name] = devices
    if asked.PidsLimit is not None:
        changes["PidsLimit"] = max(asked.PidsLimit, 0)
    if asked.NanoCpus:
        # They are stored as period and quota, which must not look like the user's own settings.
        changes |= {"CpuPeriod": 0, "CpuQuota": 0}
    if asked.RestartPolicy.Name:
        if host.AutoRemove and asked.RestartPolicy.Name != "no":
            raise Conflict(
                "Restart policy cannot be updated because AutoRemove is enabled for the container"
            )
        changes["RestartPolicy"] = asked.RestartPolicy
    return replace(host, **changes)


def _check_cpu(host: HostConfig, asked: ContainerUpdateRequest) -> None:
    if host.NanoCpus and not asked.NanoCpus:
        for name, value in (("Period", asked.CpuPeriod), ("Quota", asked.CpuQuota)):
            if value:
                raise Conflict(
                    f"Conflicting options: CPU {name} cannot be updated "
                    "as NanoCPUs has already been set."
                )
    if asked.NanoCpus:
        for name, value in (("Period", host.CpuPeriod), ("Quota", host.CpuQuota)):
            if value:
                raise Conflict(
                    "Conflicting options: Nano CPUs cannot be updated "
                    f"as CPU {name} has already been set."
                )
        if asked.CpuPeriod or asked.CpuQuota:
            name = "Period" if asked.CpuPeriod else "Quota"
            raise InvalidArgument(
                f"Conflicting options: Nano CPUs and CPU {name} cannot both be set."
            )


def _check_memory(host: HostConfig, asked: ContainerUpdateRequest) -> None:
    if asked.Memory and not asked.MemorySwap and 0 < host.MemorySwap < asked.Memory:
        raise Conflict(
            "Memory limit should be smaller than already set memoryswap limit, "
            "update the memoryswap at the same time"
        )
