"""Sum the disk usage of objects for `docker system df`."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET

from engine.system.env import DiskUsage
from skep.api.types.containers import ContainerSummary
from skep.api.types.images import ImageSummary
from skep.api.types.system import BuildCache
from skep.api.types.volumes import Volume

_ACTIVE_STATES = frozenset({"running", "paused", "restarting"})


def sum_volumes(volumes: Sequence[Volume]) -> DiskUsage:
    """Sum the sizes of volumes; volumes that no container uses are reclaimable."""
    usages = [
        (volume.UsageData.RefCount, volume.UsageData.Size) for volume in volumes if volume.UsageData
    ]
    return DiskUsage(
        items=volumes,
        active=sum(1 for references, _ in usages if references > 0),
        size=sum(size for _, size in usages),
        reclaimable=sum(size for references, size in usages if references == 0),
    )


def sum_build_cache(entries: Sequence[BuildCache]) -> DiskUsage:
    """Sum build cache entries; entries shared with images are listed, but add no size."""
    unshared = [entry for entry in entries if not entry.Shared]
    return DiskUsage(
        items=entries,
        active=sum(1 for entry in entries if entry.InUse),
        size=sum(entry.Size for entry in unshared),
        reclaimable=sum(entry.Size for entry in unshared if not entry.InUse),
    )


def sum_containers(containers: Sequence[ContainerSummary]) -> DiskUsage:
    """Sum the writable layers of containers; the layers of stopped containers are reclaimable."""
    sizes = [
        (container.State in _ACTIVE_STATES, 0 if container.SizeRw is UNSET else container.SizeRw)
        for container in containers
    ]
    return DiskUsage(
        items=containers,
        active=sum(1 for is_active, _ in sizes if is_active),
        size=sum(size for _, size in sizes),
        reclaimable=sum(size for is_active, size in sizes if not is_active),
    )


def sum_images(images: Sequence[ImageSummary], layers_size: int, used_size: int) -> DiskUsage:
    """Summarize the disk usage of images; shared layers count once.

    `layers_size` is the size of all layers, and `used_size` the size of the layers that containers
    use. The difference is reclaimable.
    """
    unused = [image for image in images if image.Containers <= 0]
    return DiskUsage(
        items=images,
        active=len(images) - len(unused),
        size=layers_size,
        reclaimable=layers_size - used_size,
    )
