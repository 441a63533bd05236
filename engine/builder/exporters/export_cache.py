"""Export the build cache (`--cache-to`): inline, to a registry or to a local directory."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack

import msgspec

from engine.builder.cache.core.manifest import (
    CACHE_CONFIG,
    CacheConfig,
    ExportedStep,
    add_inline_cache,
    create_cache_config,
)
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.layers import (
    GZIP,
    UNCOMPRESSED,
    convert_blob,
    parse_compression,
    prepare_image_layers,
)
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.progress.journal import StatusLines
from engine.builder.requests import BuildResult, CacheEntry
from engine.builder.sources.blob_stores import (
    RemoteBlobStore,
    open_client_store,
    open_registry_store,
)
from engine.images.core.index_document import create_descriptor
from engine.images.core.push_plan import encode_manifest
from engine.images.progress import NO_PROGRESS
from engine.images.register import LayerBlob
from engine.images.release import release
from engine.images.upload import (
    BytesBlobSource,
    LayerToPush,
    PushTarget,
    detect_layer_compression,
    push_layer,
)
from skep.api.errors import InvalidArgument, SkepError, Unsupported
from skep.api.references import parse_normalized
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import OCI_LAYER, OCI_MANIFEST, Descriptor, Manifest

INLINE, _LOCAL = "inline", "local"
_MANIFEST_RESPONSE_KEY = "cache.manifest"
_MODES = frozenset({"", "min", "max"})


def embed_inline_cache(
    env: BuildEnv, chain: Sequence[str], diff_ids: Sequence[str], config: bytes
) -> bytes:
    """Return an image config with an inline cache of the image's own layers."""
    blobs = [LayerBlob(diff_id, diff_id) for diff_id in diff_ids]
    return add_inline_cache(config, _to_cache_config(env, list(zip(chain, blobs, strict=True))))


async def export_cache(
    env: BuildEnv,
    result: BuildResult,
    entry: CacheEntry,
    client: BuildClient,
    status_lines: StatusLines,
) -> dict[str, str]:
    """Export the cache to a registry or a client's directory; return the exporter response.

    With `mode=max`, the cache also includes the layers of intermediate stages. With
    `ignore-error=true`, an error is reported as a warning instead of being raised.

    Errors:  Unsupported, InvalidArgument, and upload errors.
    """
    try:
        _check_local_caches(result.cache_to)
        store = await _open_store(env, entry, client)
        manifest = await _upload_cache(env, result, entry.attributes, store, status_lines)
    except SkepError as error:
        if not parse_bool_attribute(entry.attributes, "ignore-error"):
            raise
        status_lines.warn(f"the cache was not exported: {error.message}")
        return {}
    return (
        {_MANIFEST_RESPONSE_KEY: msgspec.json.encode(manifest).decode()}
        if entry.kind == _LOCAL
        else {}
    )


def _check_local_caches(entries: Sequence[CacheEntry]) -> None:
    """Reject local cache exports with different settings.

    The settings must match because the client tags the same manifest in every directory.

    Errors:  InvalidArgument.
    """
    local_caches = [entry.attributes for entry in entries if entry.kind == _LOCAL]
    settings = {(cache.get("mode") or "min", cache.get("compression")) for cache in local_caches}
    if len(settings) > 1:
        raise InvalidArgument("all local cache exports must have the same mode and compression")


async def _open_store(env: BuildEnv, entry: CacheEntry, client: BuildClient) -> RemoteBlobStore:
    images = env.images
    match entry.kind:
        case "registry":
            reference = parse_normalized(entry.attributes.get("ref", "")).with_default_tag()
            return await open_registry_store(images, client, reference)
        case "local":
            return open_client_store(images, client, f"local:{entry.attributes.get('dest', '')}")
    raise Unsupported(
        f"cache export of type {entry.kind[:64]!r} is not supported: use registry, local or inline"
    )


async def _upload_cache(
    env: BuildEnv,
    result: BuildResult,
    attributes: Mapping[str, str],
    store: RemoteBlobStore,
    status_lines: StatusLines,
) -> Descriptor:
    """Upload the layers, the cache config and then the manifest; return its descriptor."""
    mode, compression = attributes.get("mode", ""), parse_compression(attributes)
    if mode not in _MODES:
        raise InvalidArgument(f"invalid cache export mode {mode[:64]!r}: must be min or max")
    blob_by_id: dict[str, LayerBlob] = {}
    try:
        with ExitStack() as leases:
            status_lines.start("preparing build cache for export")
            for chain in _collect_chains(env, result, with_sources=mode == "max"):
                if any(layer_id not in blob_by_id for layer_id in chain):
                    blobs = [blob for _, blob in await prepare_image_layers(env, chain, leases)]
                    blob_by_id |= dict(zip(chain, blobs, strict=True))
            cacheable_layers = [
                (layer_id, blob)
                for layer_id, blob in blob_by_id.items()
                if _has_cache_key(env, layer_id)
            ]
            descriptors = []
            for _, blob in cacheable_layers:
                status_lines.start(f"writing layer {blob.diff_id}")
                descriptors.append(await _upload_layer(env, store, blob, compression))
            cache_config = _to_cache_config(
                env, cacheable_layers, [descriptor.digest for descriptor in descriptors]
            )
    finally:
        await release(env.images, [blob.digest for blob in blob_by_id.values()], [])
    return await _upload_manifest(
        store, msgspec.json.encode(cache_config), descriptors, status_lines
    )


def _has_cache_key(env: BuildEnv, layer_id: str) -> bool:
    """Return whether a layer was built by a step and has a cache key."""
    record = env.cache.get(layer_id)
    return record is not None and bool(record.keys)


async def _upload_manifest(
    store: RemoteBlobStore, cache_config: bytes, layers: list[Descriptor], status_lines: StatusLines
) -> Descriptor:
    registry, reference = store.images.registry, store.reference
    status_lines.start(f"writing config {digest_of(cache_config)}")
    await registry.upload(reference, BytesBlobSource(cache_config), store.auth)
    config = create_descriptor(cache_config, CACHE_CONFIG)
    manifest = encode_manifest(
        Manifest(schemaVersion=2, mediaType=OCI_MANIFEST, config=config, layers=layers)
    )
    status_lines.start(f"writing cache image manifest {digest_of(manifest)}")
    await registry.put_manifest(reference, OCI_MANIFEST, manifest, store.auth)
    return create_descriptor(manifest, OCI_MANIFEST)


async def _upload_layer(
    env: BuildEnv, store: RemoteBlobStore, blob: LayerBlob, compression: str
) -> Descriptor:
    """Upload a layer with the requested compression. Uncompressed layers default to gzip."""
    digests: list[str] = []
    try:
        with ExitStack() as leases:
            digests = await convert_blob(env, blob.digest, compression, leases)
            actual_compression = detect_layer_compression(store.images, digests[-1])
            target = PushTarget(store.reference, store.auth)
            layer = LayerToPush(digests[-1], blob.diff_id, actual_compression or compression, [])
            digest, size = await push_layer(store.images, target, layer, NO_PROGRESS)
    finally:
        await release(store.images, digests[1:], [])
    suffix = "" if compression == UNCOMPRESSED else f"+{actual_compression or GZIP}"
    return Descriptor(mediaType=f"{OCI_LAYER}{suffix}", digest=digest, size=size)


def _collect_chains(
    env: BuildEnv, result: BuildResult, *, with_sources: bool
) -> list[tuple[str, ...]]:
    """Return the layer chain of each image.

    With `with_sources`, also return every chain that a step reads from, as `COPY --from` does.
    """
    chains = dict.fromkeys(image.layers for image in result.images)
    pending = list(chains) if with_sources else []
    while pending:
        for layer_id in pending.pop():
            record = env.cache.get(layer_id)
            for source in record.sources if record else []:
                if tuple(source) not in chains:
                    chains[tuple(source)] = None
                    pending.append(tuple(source))
    return list(chains)


def _to_cache_config(
    env: BuildEnv, layers: Sequence[tuple[str, LayerBlob]], digests: Sequence[str] = ()
) -> CacheConfig:
    """Return the cache config of the built layers. `digests` identify the uploaded blobs."""
    steps = []
    for index, (layer_id, blob) in enumerate(layers):
        record = env.cache.get(layer_id)
        if record is not None:
            step = ExportedStep(
                id=record.id, name=record.name, keys=record.keys, parents=record.parents,
                sources=record.sources, created_ns=record.created_ns, diff_id=blob.diff_id,
            )  # fmt: skip
            steps.append((step, index))
    return create_cache_config(steps, list(digests) or [blob.diff_id for _, blob in layers])
