"""Delete blobs and layers that are no longer used."""

from __future__ import annotations

from collections.abc import Iterable

from engine.images.env import ImagesEnv


async def release(env: ImagesEnv, digests: Iterable[str], chain_ids: Iterable[str]) -> list[str]:
    """Delete the given blobs and layers, except those that an image, container or verb needs.

    Blobs that no index needs any more go with them.
    Returns the chain ids of the deleted layers, in the order given.
    """
    used_chains = env.store.chains_in_use()
    gone = []
    for chain in dict.fromkeys(chain_ids):
        with env.store.chain_lock(chain) as lock:
            async with lock:
                if chain in used_chains or env.store.is_held(chain):
                    continue
                if await env.snapshotter.remove_layer(chain):
                    env.store.forget_layer(chain)
                    gone.append(chain)
    loose, env.store.indexes.loose = env.store.indexes.loose, set()
    for digest in dict.fromkeys([*digests, *loose]):
        if digest in env.store.digests_in_use():
            continue
        if not env.store.is_held(digest):
            await env.blobs.delete(digest)
        elif digest in loose:
            env.store.indexes.loose.add(digest)
    return gone


async def release_unused_layers(env: ImagesEnv) -> None:
    """Delete every layer that no image, container, build record or verb needs."""
    await release(env, (), env.snapshotter.layers())


async def _forget_incomplete(env: ImagesEnv) -> None:
    """Forget indexes that lack blobs: an older release, which knows none, has deleted them."""
    incomplete = [
        name
        for name, index in env.store.indexes.all().items()
        if not all(map(env.blobs.has, index.blobs))
    ]
    if incomplete:
        await env.store.forget_indexes(incomplete)


async def restore(env: ImagesEnv) -> None:
    """Read the records; delete what a crash left: half-written blobs and layers, and strays.

    Blobs and layers that are held, as by the build cache, are kept.
    """
    await env.store.load()
    await _forget_incomplete(env)
    await env.blobs.sweep(env.store.digests_in_use() | env.store.held())
    await env.snapshotter.sweep(env.store.chains_in_use() | env.store.held())
