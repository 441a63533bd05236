"""Free disk space that the build cache takes: when asked, and by itself after builds."""

from __future__ import annotations

from collections.abc import Sequence

from engine.builder.cache.core.usage import (
    DIRECTORY_KINDS,
    REGULAR,
    CacheUsage,
    PruneRule,
    check_filters,
    default_rule,
    plan_prune,
    reclaimed_bytes,
)
from engine.builder.cache.usage import usage
from engine.builder.env import BuildEnv
from engine.images.release import release

# Cache directories may hold many files: after builds they are counted now and then.
_SIZES_NS = 600 * 10**9


async def prune(env: BuildEnv, rule: PruneRule) -> list[CacheUsage]:
    """Delete what a rule says, and return it; clients are told by an event.

    Errors:  InvalidArgument (an unknown filter), Internal.
    """
    check_filters(rule.filters)
    gone = await _prune(env, rule)
    reclaimed = str(reclaimed_bytes(gone))
    env.events.publish("builder", "prune", "", {"reclaimed": reclaimed})
    return gone


async def collect(env: BuildEnv) -> None:
    """Keep the cache within the operator's limits: apply the rules one after the other.

    A build that took everything from the cache is no occasion.
    """
    await remove_doubles(env)
    if not env.cache.has_grown and not env.cache_dirs.has_changed:
        return
    env.cache.has_grown = False
    rules = env.settings.current.builder.rules
    if rules is None:
        rules = (default_rule((await env.snapshotter.disk_space()).total_bytes),)
    for rule in rules:
        await _prune(env, rule, _SIZES_NS)


async def _prune(env: BuildEnv, rule: PruneRule, age_ns: int = 0) -> list[CacheUsage]:
    entries = await usage(env, age_ns)
    now_ns = env.clock.now_ns()
    gone = plan_prune(entries, rule, now_ns, (await env.snapshotter.disk_space()).free_bytes)
    await drop(env, [each.id for each in gone if each.kind == REGULAR])
    await env.cache_dirs.drop([each.id for each in gone if each.kind in DIRECTORY_KINDS])
    env.sources.remove([each.id for each in gone if each.kind not in {REGULAR, *DIRECTORY_KINDS}])
    return gone


async def drop(env: BuildEnv, layer_ids: Sequence[str]) -> None:
    """Forget layers of steps, and delete what no image and nothing else stands on."""
    if layer_ids:
        records = [env.cache.get(each) for each in layer_ids]
        freed = await env.cache.drop(layer_ids)
        blobs = [each.blob for each in records if each and each.blob]
        await release(env.images, blobs, freed)


async def remove_doubles(env: BuildEnv) -> None:
    """Delete layers that are on disk under another name as well, but those that trees stand on."""
    for layer_id in list(env.cache.doubles):
        if await env.images.snapshotter.remove_layer(layer_id):
            env.cache.doubles.discard(layer_id)
