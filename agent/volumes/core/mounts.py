"""Replace a container's cluster mounts by the paths at which plugins have published them."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec import Struct
from msgspec.structs import replace

from agent.executor.core.task_to_container import TaskContainer
from skep.api.types.containers import DeviceMapping, HostConfig, Mount


class PublishedPath(Struct, frozen=True):
    """A volume's directory or device on the host."""

    path: str
    is_block: bool


def rewrite_cluster_mounts(
    container: TaskContainer, paths: Iterable[PublishedPath]
) -> TaskContainer:
    """Replace each cluster mount with a bind mount or device; `paths` is in the same order."""
    config = container.request.HostConfig or HostConfig()
    cluster_mounts = [mount for mount in config.Mounts or () if mount.Type == "cluster"]
    mounts = [mount for mount in config.Mounts or () if mount.Type != "cluster"]
    devices = [*(config.Devices or ())]
    for mount, source in zip(cluster_mounts, paths, strict=True):
        if source.is_block:
            permissions = "r" if mount.ReadOnly else "rw"
            devices.append(
                DeviceMapping(
                    PathOnHost=source.path,
                    PathInContainer=mount.Target,
                    CgroupPermissions=permissions,
                )
            )
        else:
            mounts.append(
                Mount(Type="bind", Source=source.path, Target=mount.Target, ReadOnly=mount.ReadOnly)
            )
    config = replace(config, Mounts=mounts, Devices=devices or None)
    return replace(container, request=replace(container.request, HostConfig=config))
