"""Unpack layers and register the image: the last steps of load, import and pull."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence

from msgspec import Struct

from api.errors import InvalidArgument
from engine.core.images.chain import chain_id, chain_ids
from engine.core.images.image_config import parse_image_config
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, LayerRecord
from engine.images.reuse import verify_diff_id
from engine.ports.storage import Layer
from process.error_groups import unwrap_group
from registry.core.digest import digest_of
from registry.core.manifest import MAX_LAYERS


class LayerBlob(Struct, frozen=True):
    """A layer with its blob in the store: the blob's digest, and its diff id."""

    digest: str
    diff_id: str


async def unpack_layer(
    env: ImagesEnv,
    parent: str | None,
    blob: LayerBlob,
    progress: Callable[[int], None] | None = None,
) -> Layer:
    """Unpack one layer over its parent chain, or return the existing one.

    Layers of one image may be unpacked in any order and in parallel: the parent need not exist
    yet. Concurrent requests for the same chain unpack it once. `progress` receives the number of
    blob bytes read.
    The caller must protect the blob and the chain id from garbage collection with
    `env.store.holding`.
    Errors:  InvalidArgument if the blob is malformed or its diff id does not match.
    """
    chain = chain_id(parent, blob.diff_id)
    with env.store.named_lock(chain) as lock:
        async with lock:
            existing = env.store.layer(chain)
            if existing is None or not env.snapshotter.has_layer(chain):
                layer = await env.snapshotter.unpack(
                    parent, env.blobs.path(blob.digest), diff_id=blob.diff_id, progress=progress
                )
                env.store.record_layer(LayerRecord(layer.diff_id, layer.chain_id, layer.size))
                return layer
    await verify_diff_id(env, blob.digest, blob.diff_id)
    return Layer(existing.diff_id, existing.chain_id, existing.size)


async def unpack_layers(
    env: ImagesEnv,
    blobs: Sequence[LayerBlob],
    progress: Callable[[int, int], None] | None = None,
) -> list[Layer]:
    """Unpack an image's layers in parallel; `blobs` start with the base layer.

    `progress` is called with a layer's index and the number of bytes read.

    Errors:  as `unpack_layer`; too many layers are InvalidArgument.
    """
    if len(blobs) > MAX_LAYERS:
        raise InvalidArgument("max depth exceeded")
    chains = chain_ids([blob.diff_id for blob in blobs])

    def layer_progress(index: int) -> Callable[[int], None] | None:
        return None if progress is None else lambda count: progress(index, count)

    try:
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(
                    unpack_layer(env, chains[i - 1] if i else None, blob, layer_progress(i))
                )
                for i, blob in enumerate(blobs)
            ]
    except BaseExceptionGroup as failures:
        raise unwrap_group(failures) from failures
    return [task.result() for task in tasks]


async def register_image(
    env: ImagesEnv,
    config_digest: str,
    manifest_digest: str,
    layers: Sequence[Layer],
    layer_digests: Sequence[str],
    references: Sequence[str],
    parent: str = "",
    *,
    is_private: bool = False,
) -> ImageRecord:
    """Register an image with a stored configuration, unpacked layers and references.

    The image id is always a sha256 digest, even if `config_digest` uses another algorithm.
    `references` are normalized and have a tag or digest; they are moved from other images if
    necessary. `layer_digests` identify the stored blobs, base first. The caller publishes events.
    An administrator's image is shared with all scopes, unless `is_private` is set.
    Errors:  InvalidArgument if the configuration is malformed or its diff ids do not match.
    """
    document = env.blobs.read(config_digest)
    config = parse_image_config(document)
    if config.rootfs.diff_ids != [layer.diff_id for layer in layers]:
        raise InvalidArgument("the image's configuration lists other layers than its manifest")
    image_id = digest_of(document)
    if image_id != config_digest:
        await env.blobs.ingest(single_chunk(document), image_id, len(document))
    existing = env.store.find(image_id)
    record = ImageRecord(
        id=image_id,
        config_digest=config_digest if config_digest != image_id else "",
        manifest_digest=manifest_digest or (existing.manifest_digest if existing else ""),
        parent=parent or (existing.parent if existing else ""),
        config=config.config,
        created=config.created or "",
        author=config.author,
        comment=config.comment,
        architecture=config.architecture,
        variant=config.variant,
        os=config.os or "linux",
        os_version=config.os_version,
        layer_digests=list(layer_digests),
        diff_ids=[layer.diff_id for layer in layers],
        chain_ids=[layer.chain_id for layer in layers],
        size=sum(layer.size for layer in layers),
        tagged_ns=env.clock.now_ns() if references else (existing.tagged_ns if existing else 0),
    )
    layer_records = [LayerRecord(layer.diff_id, layer.chain_id, layer.size) for layer in layers]
    await env.store.put(record, layer_records, references, owners=() if is_private else None)
    if not is_private:
        await env.store.share(record.id)
    return record


async def single_chunk(document: bytes) -> AsyncIterator[bytes]:
    """Yield a small blob as one chunk, for `BlobStore.ingest`."""
    yield document
