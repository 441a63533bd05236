"""Report the disk usage of the build cache, for `docker buildx du` and `docker system df`."""

from __future__ import annotations

from engine.builder.cache.core.usage import CACHE_MOUNT, LOCAL_SOURCE, CacheUsage
from engine.builder.cache.partitions import list_caches
from engine.builder.cache.record import LOCAL_COPY_PREFIX
from engine.builder.env import BuildEnv


async def list_cache_usage(env: BuildEnv) -> list[CacheUsage]:
    """Return the entries of all caches that are visible to an environment."""
    return [entry for cache_env in list_caches(env) for entry in await list_entries(cache_env)]


async def list_entries(env: BuildEnv, max_age_ns: int = 0) -> list[CacheUsage]:
    """Return the entries of one cache: layers, cache directories and downloaded sources.

    The sizes of cache directories may be up to `max_age_ns` old.
    """
    image_layers = env.images.store.chains_in_use()
    steps = env.cache.all()
    step_ids = {step.id for step in steps}
    # Several records may share one layer on disk. Count its size for the first of them only.
    first_id_by_disk_name = {step.disk_name: step.id for step in reversed(steps)}
    layers = [
        CacheUsage(
            id=step.id,
            description=step.name,
            size=max(step.size, 0) if first_id_by_disk_name[step.disk_name] == step.id else 0,
            created_ns=step.created_ns,
            used_ns=step.used_ns,
            uses=step.uses,
            parents=tuple(layer for layer in step.parents if layer in step_ids),
            is_in_use=env.cache.is_in_use(step.id),
            is_shared=step.disk_name in image_layers,
        )
        for step in steps
    ]
    directories = [
        CacheUsage(
            id=directory.name,
            kind=LOCAL_SOURCE if directory.cache_id.startswith(LOCAL_COPY_PREFIX) else CACHE_MOUNT,
            description=_describe_cache_dir(directory.cache_id),
            size=directory.size,
            created_ns=directory.created_ns,
            used_ns=directory.used_ns,
            uses=directory.uses,
            is_in_use=env.cache_dirs.is_in_use(directory.name),
        )
        for directory in await env.cache_dirs.measure(max_age_ns)
    ]
    sources = [
        CacheUsage(
            id=source.id,
            kind=source.kind,
            description=source.description,
            size=source.size,
            created_ns=source.created_ns,
            used_ns=source.used_ns,
            uses=source.uses,
            is_in_use=source.is_in_use,
        )
        for source in env.sources.list_cached()
    ]
    return layers + directories + sources


def _describe_cache_dir(cache_id: str) -> str:
    if not cache_id.startswith(LOCAL_COPY_PREFIX):
        return f"cached mount {cache_id}"
    name, _, _ = cache_id.removeprefix(LOCAL_COPY_PREFIX).partition("\0")
    return f"local source for {name}"
