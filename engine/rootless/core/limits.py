"""Reject the resource limits and devices that a rootless daemon cannot apply.

Docker discards such limits with a warning, but tasks and build steps have no place to show one.
"""

from __future__ import annotations

from engine.runtime.core.kernel_features import KernelFeatures
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig

_FIELDS_BY_CONTROLLER = {
    "memory": ("Memory", "MemoryReservation"),
    "cpu": (
        "NanoCpus",
        "CpuQuota",
        "CpuPeriod",
        "CpuShares",
        "CpuRealtimeRuntime",
        "CpuRealtimePeriod",
    ),
    "cpuset": ("CpusetCpus", "CpusetMems"),
    "pids": ("PidsLimit",),
    "blkio": (
        "BlkioWeight",
        "BlkioWeightDevice",
        "BlkioDeviceReadBps",
        "BlkioDeviceWriteBps",
        "BlkioDeviceReadIOps",
        "BlkioDeviceWriteIOps",
    ),
}
_UNLIMITED = -1


class NoCgroups(InvalidArgument):
    """A feature needs a cgroup, and the host delegates none to the daemon's user."""

    def __init__(self, feature: str) -> None:
        super().__init__(
            f"{feature} needs a cgroup, which a rootless daemon gets only with cgroup v2 and a "
            "systemd user session"
        )


def check_delegated(host_config: HostConfig, features: KernelFeatures) -> None:
    """Raise InvalidArgument for a limit that needs root, or a controller that the daemon lacks."""
    _check_devices(host_config)
    if host_config.OomScoreAdj < min(0, features.oom_score_adj):
        raise InvalidArgument(f"only root may lower OomScoreAdj to {host_config.OomScoreAdj}")
    if host_config.CgroupParent and not features.has_cgroups:
        raise NoCgroups("CgroupParent")
    for controller, fields in _FIELDS_BY_CONTROLLER.items():
        requested = [name for name in fields if _is_limit(getattr(host_config, name))]
        if not requested or controller in features.controllers:
            continue
        feature = f"the limit {requested[0]}"
        if not features.has_cgroups:
            raise NoCgroups(feature)
        raise InvalidArgument(
            f"{feature} needs the cgroup controller {controller.removeprefix('blk')}, which the "
            "rootless daemon lacks: remove the limit, or have root add the controller to "
            "Delegate= of user@.service"
        )


def _check_devices(host_config: HostConfig) -> None:
    """Reject renamed devices: in a user namespace, runc would use the target as the host path."""
    for device in host_config.Devices or ():
        source, target = device.PathOnHost, device.PathInContainer
        if target not in ("", source):
            raise InvalidArgument(
                f"a rootless daemon cannot rename the device {source}: keep its path, or mount it "
                f"with -v {source}:{target}"
            )


def _is_limit(value: object) -> bool:
    return bool(value) and value != _UNLIMITED
