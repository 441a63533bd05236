"""Layers that steps make, from the tree of a step to the layer of an image."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack, ExitStack

from msgspec.structs import replace

from api.errors import Conflict
from engine.builder.cache.prune import remove_doubles
from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.core.images.chain import chain_ids
from engine.images.record import LayerRecord
from engine.images.register import LayerBlob, unpack_layer
from engine.ports.archiver import LayerPaths
from engine.ports.storage import Layer
from process.tasks import run_to_completion

_PACKED_AT_ONCE = 8  # each has all layers below it open


async def image_layers(
    env: BuildEnv, tree: Sequence[str], held: ExitStack
) -> list[tuple[Layer, LayerBlob]]:
    """Return a tree's layers as an image has them: unpacked under their chain ids, and as blobs.

    A layer that no image had before is packed now. `held` keeps all of it from being removed.
    Errors:  Conflict (the base image was removed meanwhile), NoSpaceLeft, Internal.
    """
    images = env.images
    turns = asyncio.Semaphore(_PACKED_AT_ONCE)

    async def blob_of(layer_id: str) -> LayerBlob:
        async with turns:
            return await _blob(env, layer_id, held)

    blobs = await asyncio.gather(*map(blob_of, tree))
    chains = chain_ids([blob.diff_id for blob in blobs])
    held.enter_context(images.store.holding(chains))
    # A cancellation between a rename and its record would hide the layer from other builds.
    await run_to_completion(asyncio.ensure_future(_name(env, tree, blobs, chains)))
    parents = [None, *chains]
    layers = [await unpack_layer(images, *each) for each in zip(parents, blobs, strict=False)]
    return list(zip(layers, blobs, strict=True))


async def _blob(env: BuildEnv, layer_id: str, held: ExitStack) -> LayerBlob:
    """Return the blob of a layer, packed if there is none."""
    images, record = env.images, env.cache.get(layer_id)
    chain = record.chain_id if record else layer_id
    known = images.store.layer(chain)
    for image in (*images.store.all(), *env.cache.bases) if known else ():
        if known is not None and chain in image.chain_ids:
            digest = image.layer_digests[image.chain_ids.index(chain)]
            held.enter_context(images.store.holding([digest]))
            return LayerBlob(digest, known.diff_id)
    if record is not None and images.blobs.has(record.blob):
        held.enter_context(images.store.holding([record.blob]))
        return LayerBlob(record.blob, record.diff_id)
    if record is None:
        raise Conflict(f"the image with layer {layer_id} was removed during the build")
    return await _pack(env, record, held)


async def _pack(env: BuildEnv, record: StepRecord, held: ExitStack) -> LayerBlob:
    images = env.images
    async with env.snapshotter.open_layers(
        env.cache.disk_names([*record.below, record.id])
    ) as layers:
        upper, *lowers = reversed(layers)
        paths = LayerPaths(upper, lowers, (), env.packed_ids)
        digest = ""
        while not digest or not images.blobs.has(digest):  # removed with an image before we held it
            digest, _ = await images.blobs.ingest_written(
                lambda file: env.archiver.write_changes(paths, file)
            )
            held.enter_context(images.store.holding([digest]))
    return LayerBlob(digest, digest)


async def _name(
    env: BuildEnv, tree: Sequence[str], blobs: Sequence[LayerBlob], chains: Sequence[str]
) -> None:
    """Give their chain ids to layers that no image had before, by a change of name.

    It is written first, so that the start after a crash can finish it.
    """
    images = env.images
    async with AsyncExitStack() as locks:
        # A linked copy has another chain id in each image, so its own id needs a lock as well.
        unnamed = {each for each in tree if (it := env.cache.get(each)) and not it.chain_id}
        for name in dict.fromkeys((*chains, *sorted(unnamed))):
            await locks.enter_async_context(locks.enter_context(images.store.chain_lock(name)))
        fresh = {
            layer_id: replace(record, diff_id=blob.diff_id, chain_id=chain)
            for layer_id, blob, chain in zip(tree, blobs, chains, strict=True)
            if (record := env.cache.get(layer_id)) is not None and not record.chain_id
        }
        await env.cache.write_ahead(list(fresh.values()))
        for record in fresh.values():
            if images.snapshotter.has_layer(record.chain_id):
                env.cache.doubles.add(record.id)
            else:
                await env.snapshotter.rename_layer(record.id, record.chain_id)
            if images.store.layer(record.chain_id) is None:
                size = max(record.size, 0)
                images.store.record_layer(LayerRecord(record.diff_id, record.chain_id, size))
            env.cache.adopt(record)
    await remove_doubles(env)
