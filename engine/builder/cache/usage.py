"""Tell what the build cache takes of the disk."""

from __future__ import annotations

from engine.builder.cache.core.usage import CACHE_MOUNT, LOCAL_FILES, CacheUsage
from engine.builder.cache.record import LOCAL_COPY_PREFIX
from engine.builder.env import BuildEnv


async def usage(env: BuildEnv, age_ns: int = 0) -> list[CacheUsage]:
    """Return all entries of the build cache: layers, cache directories, and what was downloaded.

    Sizes of cache directories may be as old as `age_ns`.
    """
    in_images = env.images.store.chains_in_use()
    steps = env.cache.all()
    known = {each.id for each in steps}
    first = {each.disk_name: each.id for each in reversed(steps)}
    layers = [
        CacheUsage(
            id=each.id,
            description=each.name,
            size=max(each.size, 0) if first[each.disk_name] == each.id else 0,
            created_ns=each.created_ns,
            used_ns=each.used_ns,
            uses=each.uses,
            parents=tuple(layer for layer in each.below if layer in known),
            is_in_use=env.cache.is_used(each.id),
            is_shared=each.disk_name in in_images,
        )
        for each in steps
    ]
    folders = [
        CacheUsage(
            id=each.name,
            kind=LOCAL_FILES if each.cache_id.startswith(LOCAL_COPY_PREFIX) else CACHE_MOUNT,
            description=_describe(each.cache_id),
            size=each.size,
            created_ns=each.created_ns,
            used_ns=each.used_ns,
            uses=each.uses,
            is_in_use=env.cache_dirs.is_used(each.name),
        )
        for each in await env.cache_dirs.measured(age_ns)
    ]
    kept = [
        CacheUsage(
            id=each.id,
            kind=each.kind,
            description=each.description,
            size=each.size,
            created_ns=each.created_ns,
            used_ns=each.used_ns,
            uses=each.uses,
            is_in_use=each.is_in_use,
        )
        for each in env.sources.list_cached()
    ]
    return layers + folders + kept


def _describe(cache_id: str) -> str:
    if not cache_id.startswith(LOCAL_COPY_PREFIX):
        return f"cached mount {cache_id}"
    folder, _, _ = cache_id.removeprefix(LOCAL_COPY_PREFIX).partition("\0")
    return f"local source for {folder}"
