"""Make an index of images, as registries and clients get it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

from msgspec.structs import replace

from engine.core.images.digest import digest_of
from engine.core.images.index_document import as_attestation, describe, encode_index
from engine.core.images.manifest import OCI_INDEX, OCI_MANIFEST, Descriptor, Manifest, Platform
from engine.core.images.push_plan import encode_manifest
from engine.images.env import ImagesEnv
from engine.images.manifests import manifest_of
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from engine.images.register import single_chunk


@dataclass(frozen=True, slots=True, kw_only=True)
class PlatformImage:
    """An image for a platform, and the manifests that accompany it: see `store_attestation`.

    The index lists the image's layers as they are stored.
    """

    image: ImageRecord
    platform: Platform
    attestations: Sequence[IndexEntry] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexSpec:
    """The images of an index; `image` is the id of the one that this machine runs."""

    image: str
    parts: Sequence[PlatformImage]
    annotations: Mapping[str, str] = field(default_factory=dict)


async def create_index(env: ImagesEnv, order: IndexSpec, held: ExitStack) -> IndexRecord:
    """Store the documents of an index; `held` keeps all its blobs from being removed.

    Errors:  NoSpaceLeft, Internal.
    """
    entries = [
        await store_image_entry(env, part.image, part.platform, held) for part in order.parts
    ]
    entries += [attestation for part in order.parts for attestation in part.attestations]
    return await store_index(env, order.image, entries, held, order.annotations)


async def store_index(
    env: ImagesEnv,
    image: str,
    entries: Sequence[IndexEntry],
    held: ExitStack,
    annotations: Mapping[str, str] | None = None,
) -> IndexRecord:
    """Store an index of manifests that are here. Errors: NoSpaceLeft, Internal."""
    document = encode_index([entry.descriptor for entry in entries], annotations or {})
    await store_document(env, document, held)
    descriptor = describe(document, OCI_INDEX)
    return IndexRecord(image=image, descriptor=descriptor, entries=list(entries))


async def store_image_entry(
    env: ImagesEnv, image: ImageRecord, platform: Platform, held: ExitStack
) -> IndexEntry:
    """Store an image's manifest, as an index lists it. Errors: NoSpaceLeft, Internal."""
    found, document = manifest_of(env, image)
    await store_document(env, document, held)
    blobs = [found.digest, image.config_digest or image.id, *image.layer_digests]
    held.enter_context(env.store.holding(blobs))
    described = replace(found, platform=platform)
    return IndexEntry(descriptor=described, blobs=blobs, image=image.id)


async def store_attestation(
    env: ImagesEnv, image: Descriptor, manifest: Manifest, held: ExitStack
) -> IndexEntry:
    """Store a manifest of attestations, as an index lists it beside the image that they speak of.

    `image` describes the image's manifest: `manifest_of(env, record)` has it. What the manifest
    lists is in the store, and held by the caller.
    Errors:  NoSpaceLeft, Internal.
    """
    document = encode_manifest(manifest)
    await store_document(env, document, held)
    found = describe(document, manifest.mediaType or OCI_MANIFEST)
    listed = [manifest.config.digest, *(layer.digest for layer in manifest.layers)]
    return IndexEntry(descriptor=as_attestation(found, image), blobs=[found.digest, *listed])


async def store_document(env: ImagesEnv, document: bytes, held: ExitStack) -> str:
    """Store a small blob, kept from being removed by `held`; return its digest."""
    digest = digest_of(document)
    held.enter_context(env.store.holding([digest]))
    env.store.indexes.loose.add(digest)
    await env.blobs.ingest(single_chunk(document), digest)
    return digest
