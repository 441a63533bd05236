"""Apply a `docker update` request to a `HostConfig`.

Error messages match Docker's, since clients display them.
"""

from __future__ import annotations

from msgspec.structs import replace

from skep.api.errors import Conflict, InvalidArgument
from skep.api.newer_fields import without_newer_fields
from skep.api.types.containers import ContainerUpdateRequest, HostConfig, Resources
from skep.api.versions import Version

# For these fields, a value of 0 or "" in the request leaves the limit unchanged.
_SCALAR_FIELDS = (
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
_DEVICE_FIELDS = (
    "BlkioWeightDevice",
    "BlkioDeviceReadBps",
    "BlkioDeviceWriteBps",
    "BlkioDeviceReadIOps",
    "BlkioDeviceWriteIOps",
)
_IMMUTABLE_FIELDS = tuple(
    name
    for name in Resources.__struct_fields__
    if name not in {*_SCALAR_FIELDS, *_DEVICE_FIELDS, "PidsLimit"}
)
_FIELDS_ADDED_IN = {"PidsLimit": (1, 40), **dict.fromkeys(_DEVICE_FIELDS, (1, 55))}


def without_ignored_fields(
    request: ContainerUpdateRequest, version: Version
) -> tuple[ContainerUpdateRequest, list[str]]:
    """Drop the fields that the client's API version ignores; return the request and warnings."""
    _, warnings = without_newer_fields(request, version, _FIELDS_ADDED_IN)
    # Reset empty values too, because in an update an empty value removes a limit.
    newer = [name for name, since in _FIELDS_ADDED_IN.items() if version < since]
    return replace(request, **dict.fromkeys(newer)), warnings


def list_ignored_changes(host_config: HostConfig, request: ContainerUpdateRequest) -> list[str]:
    """Return a warning for each requested change to a setting that cannot be updated."""
    return [
        f"{name} is ignored: it cannot be changed after the container is created"
        for name in _IMMUTABLE_FIELDS
        if _is_set(request, name) and getattr(request, name) != getattr(host_config, name)
    ]


def _is_set(request: ContainerUpdateRequest, name: str) -> bool:
    if name == "MemorySwappiness":  # 0 is a valid setting; -1 means unset
        return request.MemorySwappiness not in {None, -1}
    return bool(getattr(request, name))


def apply_update(host_config: HostConfig, request: ContainerUpdateRequest) -> HostConfig:
    """Return the host configuration after an update, with the same checks as at creation.

    Errors:  Conflict if the request conflicts with the current limits, InvalidArgument if its own
             options conflict.
    """
    _check_cpu(host_config, request)
    _check_memory(host_config, request)
    changes = {name: value for name in _SCALAR_FIELDS if (value := getattr(request, name))}
    for name in _DEVICE_FIELDS:
        if (devices := getattr(request, name)) is not None:
            changes[name] = devices
    if request.PidsLimit is not None:
        changes["PidsLimit"] = max(request.PidsLimit, 0)
    if request.NanoCpus:
        # NanoCpus is converted to a period and a quota, which must not appear as user settings.
        changes |= {"CpuPeriod": 0, "CpuQuota": 0}
    if request.RestartPolicy.Name:
        if host_config.AutoRemove and request.RestartPolicy.Name != "no":
            raise Conflict(
                "Restart policy cannot be updated because AutoRemove is enabled for the container"
            )
        changes["RestartPolicy"] = request.RestartPolicy
    return replace(host_config, **changes)


def _check_cpu(host_config: HostConfig, request: ContainerUpdateRequest) -> None:
    if host_config.NanoCpus and not request.NanoCpus:
        for name, value in (("Period", request.CpuPeriod), ("Quota", request.CpuQuota)):
            if value:
                raise Conflict(
                    f"Conflicting options: CPU {name} cannot be updated "
                    "as NanoCPUs has already been set."
                )
    if request.NanoCpus:
        for name, value in (("Period", host_config.CpuPeriod), ("Quota", host_config.CpuQuota)):
            if value:
                raise Conflict(
                    "Conflicting options: Nano CPUs cannot be updated "
                    f"as CPU {name} has already been set."
                )
        if request.CpuPeriod or request.CpuQuota:
            name = "Period" if request.CpuPeriod else "Quota"
            raise InvalidArgument(
                f"Conflicting options: Nano CPUs and CPU {name} cannot both be set."
            )


def _check_memory(host_config: HostConfig, request: ContainerUpdateRequest) -> None:
    if request.Memory and not request.MemorySwap and 0 < host_config.MemorySwap < request.Memory:
        raise Conflict(
            "Memory limit should be smaller than already set memoryswap limit, "
            "update the memoryswap at the same time"
        )
