"""Count objects for `docker info`, and measure them for `docker system df`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from functools import partial

from engine.builder.cache.core.usage import CacheUsage
from engine.builder.cache.prune import list_cache_usage as build_usage
from engine.builder.env import BuildEnv
from engine.containers.core.container_state import Status
from engine.containers.env import ContainersEnv
from engine.containers.list import list_containers
from engine.images.env import ImagesEnv
from engine.images.list import list_images
from engine.system.env import DiskUsage, ObjectCounts, UsageKind, Version
from engine.system.totals import sum_build_cache, sum_containers, sum_images, sum_volumes
from engine.volumes.inspect import measure_volumes
from skep.api.types.system import BuildCache
from skep.process.times import to_api_time

_HEALTH_IN_LIST_SINCE = (1, 52)


def create_usage_providers(
    env: ContainersEnv, build: BuildEnv
) -> Mapping[UsageKind, Callable[[Version], Awaitable[DiskUsage]]]:
    """Return, for each object type, a function that computes its disk usage."""

    async def volumes(_: Version) -> DiskUsage:
        return sum_volumes(await measure_volumes(env.volumes))

    return {
        "image": partial(measure_images, env.images),
        "container": partial(measure_containers, env),
        "volume": volumes,
        "build-cache": lambda _: measure_build_cache(build),
    }


async def measure_containers(env: ContainersEnv, version: Version) -> DiskUsage:
    """Return the disk usage of the containers' writable layers."""
    health = version >= _HEALTH_IN_LIST_SINCE
    rows = await list_containers(env, include_stopped=True, size=True, health=health)
    return sum_containers(rows)


def count_objects(env: ContainersEnv) -> ObjectCounts:
    """Count the containers by state, and the images."""
    statuses = [record.state.status for record in env.store.all()]
    running = sum(status in {Status.RUNNING, Status.RESTARTING} for status in statuses)
    paused = statuses.count(Status.PAUSED)
    return ObjectCounts(
        running=running,
        paused=paused,
        stopped=len(statuses) - running - paused,
        images=len(env.images.store.all()),
    )


async def measure_images(env: ImagesEnv, version: Version) -> DiskUsage:
    """Return the disk usage of the images visible in `env`."""
    rows = list_images(env, {}, shared_size=True, version=version)
    return sum_images(rows, *sum_layer_sizes(env))


async def measure_build_cache(env: BuildEnv) -> DiskUsage:
    """Return the disk usage of the build caches visible in `env`."""
    return sum_build_cache([_to_build_cache(entry) for entry in await build_usage(env)])


def _to_build_cache(entry: CacheUsage) -> BuildCache:
    return BuildCache(
        ID=entry.id,
        Parents=list(entry.parents) or None,
        Type=entry.kind,
        Description=entry.description,
        InUse=entry.is_in_use,
        Shared=entry.is_shared,
        Size=entry.size,
        CreatedAt=to_api_time(entry.created_ns),
        LastUsedAt=to_api_time(entry.used_ns),
        UsageCount=entry.uses,
    )


def sum_layer_sizes(env: ImagesEnv) -> tuple[int, int]:
    """Return the total bytes of all layers, and the bytes of the layers that containers use."""
    used_image_ids = {ref.image_id for ref in env.container_image_refs()}
    used_chain_ids = {
        chain_id
        for image in env.store.all()
        if image.id in used_image_ids
        for chain_id in image.chain_ids
    }
    sizes = {layer.chain_id: layer.size for layer in env.store.layer_records()}
    used_bytes = sum(size for chain_id, size in sizes.items() if chain_id in used_chain_ids)
    return sum(sizes.values()), used_bytes
