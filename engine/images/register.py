"""Unpack layers and register the image: the last steps of load, import and pull."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack

from msgspec import Struct
from msgspec.structs import replace

from engine.images.core.image_config import chain_id, chain_ids, parse_image_config
from engine.images.core.push_plan import build_manifest, encode_manifest
from engine.images.env import ImagesEnv
from engine.images.manifests import has_only_gzip_layers, read_stored_manifest, with_descriptor
from engine.images.ports import Layer
from engine.images.record import ImageRecord, IndexRecord, LayerRecord
from engine.images.reuse import verify_diff_id
from skep.api.errors import InvalidArgument
from skep.process.tasks import run_concurrently
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import MAX_LAYERS

_MAX_REGISTRY_MANIFESTS = 4


class LayerBlob(Struct, frozen=True):
    """The digest of a stored layer blob, and the diff id of its uncompressed content."""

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
    async with env.store.named_lock(chain):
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

    Errors:  as `unpack_layer`; InvalidArgument if there are too many layers.
    """
    if len(blobs) > MAX_LAYERS:
        raise InvalidArgument("max depth exceeded")
    parents = [None, *chain_ids([blob.diff_id for blob in blobs])]

    def layer_progress(index: int) -> Callable[[int], None] | None:
        return None if progress is None else lambda count: progress(index, count)

    return await run_concurrently(
        *(unpack_layer(env, parents[i], blob, layer_progress(i)) for i, blob in enumerate(blobs))
    )


async def register_image(
    env: ImagesEnv,
    config_digest: str,
    manifest_digest: str,
    layers: Sequence[Layer],
    layer_digests: Sequence[str],
    references: Sequence[str],
    parent: str = "",
) -> ImageRecord:
    """Register and tag an image whose configuration is stored and whose layers are unpacked.

    The image id is always a sha256 digest, even if `config_digest` uses another algorithm.
    `references` are normalized and have a tag or digest; they are moved from other images if
    necessary. `layer_digests` identify the stored blobs, base first. The caller publishes events.
    Errors:  InvalidArgument if the configuration is malformed or its diff ids do not match.
    """
    with ExitStack() as holds:
        image = await create_record(
            env, config_digest, manifest_digest, layers, layer_digests, holds
        )
        image = replace(image, parent=parent or image.parent)
        return await put_image(env, image, layers, references)


async def create_record(
    env: ImagesEnv,
    config_digest: str,
    manifest_digest: str,
    layers: Sequence[Layer],
    layer_digests: Sequence[str],
    holds: ExitStack,
) -> ImageRecord:
    """Build an image record for `put_image`; `holds` protects new blobs from garbage collection."""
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
        parent=existing.parent if existing else "",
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
        tagged_ns=existing.tagged_ns if existing else 0,
        registry_manifests=existing.registry_manifests if existing else [],
    )
    if not manifest_digest and layers:
        record = await _ensure_manifest(env, record, holds)
    if existing and existing.manifest_digest not in ("", record.manifest_digest):
        env.store.indexes.gc_candidates.add(existing.manifest_digest)
    return with_descriptor(env, record)


async def _ensure_manifest(env: ImagesEnv, image: ImageRecord, holds: ExitStack) -> ImageRecord:
    """Store the manifest that a push would send, unless the push must compress a layer first."""
    if not has_only_gzip_layers(env, image) or read_stored_manifest(env, image):
        return image
    config, *layers = [(blob, env.blobs.size(blob)) for blob in (image.id, *image.layer_digests)]
    manifest = build_manifest(config, layers, ["gzip"] * len(layers), is_oci=False)
    document = encode_manifest(manifest)
    digest = digest_of(document)
    holds.enter_context(env.store.holding([digest]))
    await env.blobs.ingest(single_chunk(document), digest)
    return replace(image, manifest_digest=digest)


async def with_registry_manifest(
    env: ImagesEnv, image: ImageRecord, document: bytes, digest: str, holds: ExitStack
) -> ImageRecord:
    """Store a registry's manifest of an image, and return the record that keeps it."""
    if digest in (image.manifest_digest, *image.registry_manifests):
        return image
    holds.enter_context(env.store.holding([digest]))
    await env.blobs.ingest(single_chunk(document), digest)
    digests = [*image.registry_manifests, digest]
    env.store.indexes.gc_candidates.update(digests)
    return replace(image, registry_manifests=digests[-_MAX_REGISTRY_MANIFESTS:])


async def put_image(
    env: ImagesEnv,
    image: ImageRecord,
    layers: Sequence[Layer],
    references: Sequence[str],
    index: IndexRecord | None = None,
    *,
    is_private: bool = False,
) -> ImageRecord:
    """Store an image. An administrator's image is visible to all users unless `is_private`."""
    if references:
        image = replace(image, tagged_ns=env.clock.now_ns())
    layer_records = [LayerRecord(layer.diff_id, layer.chain_id, layer.size) for layer in layers]
    owners = () if is_private else None
    await env.store.put(
        image, layer_records, references, index, owners, is_automatic=env.is_automatic
    )
    if not is_private:
        await env.store.share(image.id)
    return image


async def single_chunk(document: bytes) -> AsyncIterator[bytes]:
    """Yield a small blob as one chunk, for `BlobStore.ingest`."""
    yield document
