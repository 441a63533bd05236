"""Sum the disk usage of objects for `docker system df`."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import UNSET

from api.types.containers import ContainerSummary
from api.types.images import ImageSummary
from api.types.system import BuildCache
from api.types.volumes import Volume
from engine.system.env import Usage

_ACTIVE = frozenset({"running", "paused", "restarting"})


def sum_volumes(volumes: Sequence[Volume]) -> Usage:
    """Sum volumes with usage data; those without containers can be reclaimed."""
    counted = [(each.UsageData.RefCount, each.UsageData.Size) for each in volumes if each.UsageData]
    return Usage(
        items=volumes,
        active=sum(1 for users, _ in counted if users > 0),
        size=sum(size for _, size in counted),
        reclaimable=sum(size for users, size in counted if users == 0),
    )


def sum_build_cache(entries: Sequence[BuildCache]) -> Usage:
    """Sum entries of the build cache, including those that images share."""
    own = [each for each in entries if not each.Shared]
    return Usage(
        items=entries,
        active=sum(1 for each in entries if each.InUse),
        size=sum(each.Size for each in own),
        reclaimable=sum(each.Size for each in own if not each.InUse),
    )


def sum_containers(containers: Sequence[ContainerSummary]) -> Usage:
    """Sum the writable trees of containers with sizes; stopped ones can be reclaimed."""
    sizes = [
        (each.State in _ACTIVE, 0 if each.SizeRw is UNSET else each.SizeRw) for each in containers
    ]
    return Usage(
        items=containers,
        active=sum(1 for is_active, _ in sizes if is_active),
        size=sum(size for _, size in sizes),
        reclaimable=sum(size for is_active, size in sizes if not is_active),
    )


def sum_images(images: Sequence[ImageSummary], layers_size: int, used_size: int) -> Usage:
    """Sum images with their numbers of containers; shared layers count once.

    `layers_size` is the bytes of all layers, `used_size` of the layers of images with containers;
    the rest is reclaimable.
    """
    unused = [each for each in images if each.Containers <= 0]
    return Usage(
        items=images,
        active=len(images) - len(unused),
        size=layers_size,
        reclaimable=layers_size - used_size,
    )
