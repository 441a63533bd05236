"""Give the layers of steps to others: in an image itself, or as a cache elsewhere."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

import msgspec

from api.errors import InvalidArgument, SkepError, Unsupported
from api.references import parse_normalized
from engine.builder.cache.core.manifest import (
    CACHE_CONFIG,
    CacheConfig,
    SharedStep,
    make_cache,
    with_inline,
)
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.compression import GZIP, PLAIN, packed, packing_of
from engine.builder.exporters.layers import image_layers
from engine.builder.plan.export_options import parse_bool_attribute
from engine.builder.progress.report import StatusLines
from engine.builder.requests import BuildResult, CacheEntry
from engine.builder.sources.blob_stores import (
    RemoteBlobStore,
    open_client_store,
    open_registry_store,
)
from engine.core.images.digest import digest_of
from engine.core.images.manifest import OCI_LAYER, OCI_MANIFEST, Descriptor, Manifest
from engine.core.images.push_plan import encode_manifest
from engine.images.progress import NO_PROGRESS
from engine.images.register import LayerBlob
from engine.images.release import release
from engine.images.upload import PushedLayer, PushTarget, layer_compression, push_layer
from engine.images.upload_document import BytesBlobSource

INLINE, _LOCAL = "inline", "local"
_MANIFEST = "cache.manifest"
_MODES = frozenset({"", "min", "max"})


def with_cache(env: BuildEnv, tree: Sequence[str], diff_ids: Sequence[str], config: bytes) -> bytes:
    """Return an image's configuration with the cache of its own layers in it."""
    blobs = [LayerBlob(each, each) for each in diff_ids]
    return with_inline(config, _cache(env, list(zip(tree, blobs, strict=True))))


async def export_cache(
    env: BuildEnv, built: BuildResult, entry: CacheEntry, client: BuildClient, lines: StatusLines
) -> dict[str, str]:
    """Bring a cache to a registry, or to a folder of the client, which is told its manifest.

    With `mode=max` it has also the layers of stages that were copied from.
    Errors:  Unsupported, InvalidArgument, and the place's own; none with `ignore-error=true`.
    """
    try:
        _check_folders(built.cache_to)
        place = await _place(env, entry, client)
        manifest = await _send(env, built, entry.attributes, place, lines)
    except SkepError as error:
        if not parse_bool_attribute(entry.attributes, "ignore-error"):
            raise
        lines.warn(f"the cache was not exported: {error.message}")
        return {}
    return {_MANIFEST: msgspec.json.encode(manifest).decode()} if entry.kind == _LOCAL else {}


def _check_folders(entries: Sequence[CacheEntry]) -> None:
    """Refuse caches in several folders that differ: clients name one manifest in all of them.

    Errors:  InvalidArgument.
    """
    folders = [each.attributes for each in entries if each.kind == _LOCAL]
    if len({(each.get("mode") or "min", each.get("compression")) for each in folders}) > 1:
        raise InvalidArgument("caches in several folders must have the same mode and compression")


async def _place(env: BuildEnv, entry: CacheEntry, client: BuildClient) -> RemoteBlobStore:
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


@dataclass(slots=True)
class _Layers:
    """Layers of several trees, each once, with their blobs."""

    found: dict[str, LayerBlob] = field(default_factory=dict)

    async def add(self, env: BuildEnv, tree: Sequence[str], held: ExitStack) -> None:
        """Pack a tree's layers, as far as they are not."""
        if any(each not in self.found for each in tree):
            blobs = [blob for _, blob in await image_layers(env, tree, held)]
            self.found |= dict(zip(tree, blobs, strict=True))


async def _send(
    env: BuildEnv,
    built: BuildResult,
    attributes: Mapping[str, str],
    place: RemoteBlobStore,
    lines: StatusLines,
) -> Descriptor:
    """Send the layers, what they are found by, and last the manifest; return what that is."""
    mode, packing = attributes.get("mode", ""), packing_of(attributes)
    if mode not in _MODES:
        raise InvalidArgument(f"invalid cache export mode {mode[:64]!r}: it is min or max")
    layers = _Layers()
    try:
        with ExitStack() as held:
            lines.start("preparing build cache for export")
            for tree in _trees(env, built, with_sources=mode == "max"):
                await layers.add(env, tree, held)
            steps = [(each, blob) for each, blob in layers.found.items() if _has_key(env, each)]
            sent = []
            for _, blob in steps:
                lines.start(f"writing layer {blob.diff_id}")
                sent.append(await _send_layer(env, place, blob, packing))
            cache = _cache(env, steps, [each.digest for each in sent])
    finally:
        await release(env.images, [each.digest for each in layers.found.values()], [])
    return await _send_manifest(place, msgspec.json.encode(cache), sent, lines)


def _has_key(env: BuildEnv, layer_id: str) -> bool:
    """Tell whether a step made a layer, and can be found by it."""
    record = env.cache.get(layer_id)
    return record is not None and bool(record.keys)


async def _send_manifest(
    place: RemoteBlobStore, cache: bytes, layers: list[Descriptor], lines: StatusLines
) -> Descriptor:
    registry, reference = place.images.registry, place.reference
    lines.start(f"writing config {digest_of(cache)}")
    await registry.upload(reference, BytesBlobSource(cache), place.auth)
    config = _descriptor(CACHE_CONFIG, cache)
    manifest = encode_manifest(
        Manifest(schemaVersion=2, mediaType=OCI_MANIFEST, config=config, layers=layers)
    )
    lines.start(f"writing cache image manifest {digest_of(manifest)}")
    await registry.put_manifest(reference, OCI_MANIFEST, manifest, place.auth)
    return _descriptor(OCI_MANIFEST, manifest)


async def _send_layer(
    env: BuildEnv, place: RemoteBlobStore, blob: LayerBlob, packing: str
) -> Descriptor:
    """Send a layer in the wanted compression, gzip if it has none and none is wanted."""
    made: list[str] = []
    try:
        with ExitStack() as held:
            made = await packed(env, blob.digest, packing, held)
            kind = layer_compression(place.images, made[-1])
            target = PushTarget(place.reference, place.auth)
            layer = PushedLayer(made[-1], blob.diff_id, kind or packing, [])
            digest, size = await push_layer(place.images, target, layer, NO_PROGRESS)
    finally:
        await release(place.images, made[1:], [])
    ending = "" if packing == PLAIN else f"+{kind or GZIP}"
    return Descriptor(mediaType=f"{OCI_LAYER}{ending}", digest=digest, size=size)


def _trees(env: BuildEnv, built: BuildResult, *, with_sources: bool) -> list[tuple[str, ...]]:
    """Return the trees of the images, and those that their steps read, and so on."""
    found = dict.fromkeys(image.layers for image in built.images)
    pending = list(found) if with_sources else []
    while pending:
        for layer_id in pending.pop():
            record = env.cache.get(layer_id)
            for source in record.sources if record else []:
                if tuple(source) not in found:
                    found[tuple(source)] = None
                    pending.append(tuple(source))
    return list(found)


def _cache(
    env: BuildEnv, layers: Sequence[tuple[str, LayerBlob]], digests: Sequence[str] = ()
) -> CacheConfig:
    """Return the cache of those layers that steps made; `digests` are of the blobs as sent."""
    steps = []
    for number, (layer_id, blob) in enumerate(layers):
        record = env.cache.get(layer_id)
        if record is not None:
            step = SharedStep(
                id=record.id, name=record.name, keys=record.keys, below=record.below,
                sources=record.sources, created_ns=record.created_ns, diff_id=blob.diff_id,
            )  # fmt: skip
            steps.append((step, number))
    return make_cache(steps, list(digests) or [blob.diff_id for _, blob in layers])


def _descriptor(media_type: str, document: bytes) -> Descriptor:
    return Descriptor(mediaType=media_type, digest=digest_of(document), size=len(document))
