"""Garbage collection: delete unused blobs and layers.

Content that is held (see `ImageStore.hold`) by a running operation or the build cache is kept.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress

from engine.images.env import ImagesEnv
from engine.images.manifests import with_descriptor
from skep.api.errors import Internal


async def release(env: ImagesEnv, digests: Iterable[str], chain_ids: Iterable[str]) -> list[str]:
    """Delete these blobs and layers, unless an image, a container or an operation uses them.

    Unused blobs of replaced or removed indexes are deleted too.
    Returns the chain ids of the deleted layers, in the order given.
    """
    used_chains = env.store.chains_in_use()
    deleted = []
    for chain in dict.fromkeys(chain_ids):
        async with env.store.named_lock(chain):
            if chain in used_chains or env.store.is_held(chain):
                continue
            if chain in env.store.chains_in_use():  # a pull may have finished meanwhile
                continue
            if await env.snapshotter.remove_layer(chain):
                env.store.forget_layer(chain)
                deleted.append(chain)
    candidates = env.store.indexes.gc_candidates.copy()
    env.store.indexes.gc_candidates.clear()
    for digest in dict.fromkeys([*digests, *candidates]):
        if digest in env.store.digests_in_use():
            continue
        if not env.store.is_held(digest):
            await env.blobs.delete(digest)
        elif digest in candidates:
            env.store.indexes.gc_candidates.add(digest)
    return deleted


async def release_unused_layers(env: ImagesEnv) -> None:
    """Delete every layer that no image, container, build cache record or operation uses."""
    await release(env, (), env.snapshotter.layers())


async def _forget_incomplete_indexes(env: ImagesEnv) -> None:
    """Forget indexes whose blobs were deleted by an older daemon without index support."""
    incomplete = [
        name
        for name, index in env.store.indexes.all().items()
        if not all(map(env.blobs.has, index.blobs))
    ]
    if incomplete:
        await env.store.forget_indexes(incomplete)


async def _add_descriptors(env: ImagesEnv) -> None:
    """Backfill manifest descriptors in image records written by an older release."""
    if images := [image for image in env.store.all() if image.descriptor is None]:
        described = await asyncio.to_thread(
            lambda: [with_descriptor(env, image) for image in images]
        )
        with suppress(Internal):  # a full disk must not block startup; retried on the next start
            await env.store.upgrade_records(described)


async def restore(env: ImagesEnv) -> None:
    """Load the records at startup, and delete partial or unreferenced blobs and layers.

    Blobs and layers that are held, for example by the build cache, are kept.
    """
    await env.store.load()
    await _forget_incomplete_indexes(env)
    await env.blobs.sweep(env.store.digests_in_use() | env.store.held())
    await env.snapshotter.sweep(env.store.chains_in_use() | env.store.held())
    await _add_descriptors(env)
