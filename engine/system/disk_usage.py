"""Report the disk usage of images, containers, volumes and build cache (`docker system df`)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping

from msgspec import UNSET, UnsetType, structs

from engine.system.env import DiskUsage, SystemEnv, UsageKind, Version
from skep.api.errors import InvalidArgument
from skep.api.types.system import DiskUsageSummary, LegacyDataUsage, SystemDataUsage

_BUILDER_SIZE_REMOVED_IN = (1, 42)
_TYPE_FILTER_SINCE = (1, 42)
_KINDS: tuple[UsageKind, ...] = ("container", "image", "volume", "build-cache")


async def disk_usage(
    env: SystemEnv, kinds: Collection[str], version: Version, *, is_verbose: bool = False
) -> SystemDataUsage:
    """Return the totals and items of the object types in `kinds`, or of all types if it is empty.

    Unless `is_verbose` is set, the response also has the fields of API versions before 1.52.

    Errors:  InvalidArgument on an unknown kind.
    """
    by_kind = await _gather_usages(env, kinds, version)

    def to_usage_group(kind: UsageKind) -> DiskUsageSummary | UnsetType:
        usage = by_kind.get(kind)
        if usage is None:
            return UNSET
        return DiskUsageSummary(
            ActiveCount=usage.active,
            TotalCount=len(usage.items),
            Reclaimable=usage.reclaimable,
            TotalSize=usage.size,
            Items=list(usage.items) if usage.items else UNSET,
        )

    legacy = LegacyDataUsage() if is_verbose else _to_legacy(by_kind, version)
    return SystemDataUsage(
        **structs.asdict(legacy),
        ImageUsage=to_usage_group("image"),
        ContainerUsage=to_usage_group("container"),
        VolumeUsage=to_usage_group("volume"),
        BuildCacheUsage=to_usage_group("build-cache"),
    )


async def legacy_disk_usage(
    env: SystemEnv, kinds: Collection[str], version: Version
) -> LegacyDataUsage:
    """Return the objects with their sizes, in the form of API versions before 1.52."""
    return _to_legacy(
        await _gather_usages(env, kinds if version >= _TYPE_FILTER_SINCE else (), version), version
    )


def _to_legacy(by_kind: Mapping[UsageKind, DiskUsage], version: Version) -> LegacyDataUsage:
    def items(kind: UsageKind) -> list[object] | UnsetType:
        usage = by_kind.get(kind)
        return UNSET if usage is None else list(usage.items)

    images = by_kind.get("image")
    return LegacyDataUsage(
        LayersSize=UNSET if images is None else images.size,
        Images=items("image"),
        Containers=items("container"),
        Volumes=items("volume"),
        BuildCache=items("build-cache"),
        BuilderSize=0 if version < _BUILDER_SIZE_REMOVED_IN else UNSET,
    )


async def _gather_usages(
    env: SystemEnv, kinds: Collection[str], version: Version
) -> dict[UsageKind, DiskUsage]:
    unknown = [kind for kind in kinds if kind not in _KINDS]
    if unknown:
        raise InvalidArgument(f"unknown object type: {unknown[0]}")
    selected = [kind for kind in _KINDS if not kinds or kind in kinds]
    usages = await asyncio.gather(*(_compute_usage(env, kind, version) for kind in selected))
    return dict(zip(selected, usages, strict=True))


async def _compute_usage(env: SystemEnv, kind: UsageKind, version: Version) -> DiskUsage:
    provider = env.usages.get(kind)
    return DiskUsage() if provider is None else await provider(version)
