"""Push the entries of an index: images for several platforms, and their attestations."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

from api.ids import short_id
from engine.images.env import ImagesEnv
from engine.images.progress import ProgressOutput
from engine.images.record import IndexEntry, IndexRecord
from engine.images.upload import (
    LayerToPush,
    PushTarget,
    detect_layer_compression,
    find_mount_candidates,
    push_blob,
    push_layer,
)
from process.error_groups import unwrap_group

# The digests in an index must not change, so uncompressed layers are pushed without gzip.
_UNCOMPRESSED = "none"


async def push_index(
    env: ImagesEnv, target: PushTarget, index: IndexRecord, progress: ProgressOutput
) -> tuple[bytes, str]:
    """Push all entries of an index unchanged; return the index's document and media type.

    Errors:  the registry's errors.
    """
    layers = {
        layer.digest: layer for entry in index.entries for layer in _list_layers(env, target, entry)
    }
    for layer in layers.values():
        progress.report_step("Preparing", short_id(layer.diff_id))
    manifests = {entry.descriptor.digest: entry.descriptor for entry in index.entries}
    all_blobs = {digest for entry in index.entries for digest in entry.blobs}
    missing = [
        digest
        for digest in all_blobs - layers.keys() - manifests.keys()
        if await env.registry.blob_size(target.reference, digest, target.auth) is None
    ]
    try:
        async with asyncio.TaskGroup() as group:
            for layer in layers.values():
                group.create_task(push_layer(env, target, layer, progress))
            for digest in missing:
                group.create_task(push_blob(env, target, digest))
    except ExceptionGroup as failures:
        raise unwrap_group(failures) from failures
    for digest, descriptor in manifests.items():
        reference = target.reference.bare().with_digest(digest)
        document = env.blobs.read(digest)
        await env.registry.put_manifest(reference, descriptor.mediaType, document, target.auth)
    return env.blobs.read(index.descriptor.digest), index.descriptor.mediaType


def _list_layers(env: ImagesEnv, target: PushTarget, entry: IndexEntry) -> Iterator[LayerToPush]:
    """Yield the layers of an image entry; none for an attestation, which reports no progress."""
    image = env.store.find(entry.image)
    for digest, diff_id in zip(entry.layers, image.diff_ids if image else (), strict=False):
        compression = detect_layer_compression(env, digest) or _UNCOMPRESSED
        yield LayerToPush(
            digest, diff_id, compression, find_mount_candidates(env, target.reference, digest)
        )
