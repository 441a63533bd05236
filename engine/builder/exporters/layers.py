"""Turn built layers into image layers: create their blobs, and store the layers by chain ID."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack, ExitStack

from msgspec.structs import replace

from engine.builder.cache.prune import remove_duplicate_layers
from engine.builder.cache.record import StepRecord
from engine.builder.env import BuildEnv
from engine.images.core.image_config import chain_ids
from engine.images.core.push_plan import detect_compression
from engine.images.ports import Layer
from engine.images.record import LayerRecord
from engine.images.register import LayerBlob, unpack_layer
from engine.runtime.ports.archiver import LayerPaths
from skep.api.errors import Conflict, Unsupported
from skep.process.tasks import run_to_completion

_MAX_CONCURRENT_ARCHIVES = 8  # packing a layer keeps all of its parent layers open

GZIP, UNCOMPRESSED = "gzip", "uncompressed"

_SIGNATURE_BYTES = 4


async def prepare_image_layers(
    env: BuildEnv, layer_ids: Sequence[str], leases: ExitStack
) -> list[tuple[Layer, LayerBlob]]:
    """Prepare built layers for an image: create their blobs and store them by chain ID.

    A layer that has no blob yet is packed into a tar archive. `leases` protects the layers and
    their blobs from removal.

    Errors:  Conflict (the base image was removed during the build), NoSpaceLeft, Internal.
    """
    images = env.images
    semaphore = asyncio.Semaphore(_MAX_CONCURRENT_ARCHIVES)

    async def ensure_blob(layer_id: str) -> LayerBlob:
        async with semaphore:
            return await _ensure_blob(env, layer_id, leases)

    blobs = await asyncio.gather(*map(ensure_blob, layer_ids))
    new_chain_ids = chain_ids([blob.diff_id for blob in blobs])
    leases.enter_context(images.store.holding(new_chain_ids))
    # Shield the renames. If the build were cancelled between a rename and the update of its cache
    # record, other builds could no longer find the layer.
    await run_to_completion(
        asyncio.ensure_future(_rename_to_chain_ids(env, layer_ids, blobs, new_chain_ids))
    )
    parents = [None, *new_chain_ids]
    layers = [await unpack_layer(images, *pair) for pair in zip(parents, blobs, strict=False)]
    return list(zip(layers, blobs, strict=True))


async def _ensure_blob(env: BuildEnv, layer_id: str, leases: ExitStack) -> LayerBlob:
    """Return a layer's blob, creating it if there is none."""
    images, record = env.images, env.cache.get(layer_id)
    chain_id = record.chain_id if record else layer_id
    layer = images.store.layer(chain_id)
    for image in (*images.store.all(), *env.cache.base_images) if layer else ():
        if layer is not None and chain_id in image.chain_ids:
            digest = image.layer_digests[image.chain_ids.index(chain_id)]
            leases.enter_context(images.store.holding([digest]))
            return LayerBlob(digest, layer.diff_id)
    if record is not None and images.blobs.has(record.blob):
        leases.enter_context(images.store.holding([record.blob]))
        return LayerBlob(record.blob, record.diff_id)
    if record is None:
        raise Conflict(f"the image with layer {layer_id} was removed during the build")
    return await _create_blob(env, record, leases)


async def _create_blob(env: BuildEnv, record: StepRecord, leases: ExitStack) -> LayerBlob:
    images = env.images
    async with env.snapshotter.open_layers(
        env.cache.disk_names([*record.parents, record.id])
    ) as layers:
        upper, *lowers = reversed(layers)
        paths = LayerPaths(upper, lowers, (), env.export_id_maps)
        digest = ""
        while not digest or not images.blobs.has(digest):  # retry if deleted by a concurrent `rmi`
            digest, _ = await images.blobs.ingest_from_writer(
                lambda file: env.archiver.write_changes(paths, file)
            )
            leases.enter_context(images.store.holding([digest]))
    return LayerBlob(digest, digest)


async def _rename_to_chain_ids(
    env: BuildEnv,
    layer_ids: Sequence[str],
    blobs: Sequence[LayerBlob],
    new_chain_ids: Sequence[str],
) -> None:
    """Rename each layer that is not yet part of an image from its cache ID to its chain ID.

    The cache records are written first, so that startup can finish the renames after a crash.
    """
    images = env.images
    async with AsyncExitStack() as locks:
        # A `COPY --link` layer has a different chain ID in each image, so also lock its cache ID.
        ids_to_rename = {
            layer for layer in layer_ids if (entry := env.cache.get(layer)) and not entry.chain_id
        }
        for lock_id in dict.fromkeys((*new_chain_ids, *sorted(ids_to_rename))):
            await locks.enter_async_context(images.store.named_lock(lock_id))
        renamed_records = {
            layer_id: replace(record, diff_id=blob.diff_id, chain_id=chain_id)
            for layer_id, blob, chain_id in zip(layer_ids, blobs, new_chain_ids, strict=True)
            if (record := env.cache.get(layer_id)) is not None and not record.chain_id
        }
        await env.cache.write_ahead(list(renamed_records.values()))
        for record in renamed_records.values():
            if images.snapshotter.has_layer(record.chain_id):
                env.cache.duplicate_layer_ids.add(record.id)
            else:
                await env.snapshotter.rename_layer(record.id, record.chain_id)
            if images.store.layer(record.chain_id) is None:
                size = max(record.size, 0)
                images.store.record_layer(LayerRecord(record.diff_id, record.chain_id, size))
            env.cache.apply_written(record)
    await remove_duplicate_layers(env)


def parse_compression(attributes: Mapping[str, str]) -> str:
    """Return the requested compression, or "" to keep each layer's compression.

    Errors:  Unsupported.
    """
    compression = attributes.get("compression", "")
    if compression not in {"", GZIP, UNCOMPRESSED}:
        raise Unsupported(f"unsupported layer compression type: {compression[:64]}")
    return compression


async def convert_blob(
    env: BuildEnv, digest: str, compression: str, leases: ExitStack
) -> list[str]:
    """Convert a blob to the given compression if necessary. "" leaves the blob unchanged.

    Return the digests of the original blob, any intermediate blob, and the final blob.
    """
    images = env.images
    current_compression = detect_compression(images.blobs.head(digest, _SIGNATURE_BYTES))
    digests = [digest]
    if compression and current_compression and current_compression != compression:
        digests.append((await images.blobs.ingest_uncompressed(images.blobs.chunks(digest)))[0])
        leases.enter_context(images.store.holding(digests[-1:]))
        current_compression = ""
    if compression == GZIP and not current_compression:
        chunks = images.blobs.compressed(digests[-1], lambda _: None).chunks()
        digests.append((await images.blobs.ingest(chunks))[0])
        leases.enter_context(images.store.holding(digests[-1:]))
    return digests
