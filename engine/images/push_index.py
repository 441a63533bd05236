"""Push the entries of an index: images for several platforms, and their attestations."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack

from engine.images.core.index_document import create_descriptor, replace_entries
from engine.images.create_index import store_document
from engine.images.env import ImagesEnv
from engine.images.progress import ProgressOutput
from engine.images.record import IndexEntry, IndexRecord
from engine.images.select_platform import select_entries
from engine.images.upload import (
    LayerToPush,
    PushTarget,
    detect_layer_compression,
    find_mount_candidates,
    push_blob,
    push_layer,
)
from skep.api.ids import short_id
from skep.process.tasks import run_concurrently

# The digests in an index must not change, so uncompressed layers are pushed without gzip.
_UNCOMPRESSED = "none"


async def reduce_index(
    env: ImagesEnv, index: IndexRecord, progress: ProgressOutput, holds: ExitStack
) -> IndexRecord | None:
    """Rebuild a partially stored index from its local images; None if there is only one image."""
    progress.report_message(
        f"Only a part of {index.descriptor.digest} is on this node: pushing the stored platforms"
    )
    if len(index.images) == 1:
        return None
    holds.enter_context(env.store.holding(index.blobs))
    entries = select_entries(index, index.images)
    document = replace_entries(
        env.blobs.read(index.descriptor.digest), [entry.descriptor for entry in entries]
    )
    await store_document(env, document, holds)
    descriptor = create_descriptor(document, index.descriptor.mediaType)
    return IndexRecord(image=index.image, descriptor=descriptor, entries=entries)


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
    await run_concurrently(
        *(push_layer(env, target, layer, progress) for layer in layers.values()),
        *(push_blob(env, target, digest) for digest in missing),
    )
    for digest, descriptor in manifests.items():
        reference = target.reference.bare().with_digest(digest)
        document = env.blobs.read(digest)
        await env.registry.put_manifest(reference, descriptor.mediaType, document, target.auth)
    return env.blobs.read(index.descriptor.digest), index.descriptor.mediaType


def _list_layers(env: ImagesEnv, target: PushTarget, entry: IndexEntry) -> Iterator[LayerToPush]:
    """Yield an image entry's layers. Attestations are skipped: they get no progress bars."""
    image = env.store.find(entry.image)
    for digest, diff_id in zip(entry.layers, image.diff_ids if image else (), strict=False):
        compression = detect_layer_compression(env, digest) or _UNCOMPRESSED
        yield LayerToPush(
            digest, diff_id, compression, find_mount_candidates(env, target.reference, digest)
        )
