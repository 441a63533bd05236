"""Create a multi-platform OCI image index.

These functions add a hold for each blob to the caller's `holds` stack. A hold protects the blob
from garbage collection until the stack is closed, which must happen after the index is tagged.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field

from msgspec import Struct
from msgspec.structs import replace

from engine.images.core.index_document import as_attestation, create_descriptor, encode_index
from engine.images.core.push_plan import encode_manifest
from engine.images.env import ImagesEnv
from engine.images.manifests import get_manifest
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from engine.images.register import single_chunk
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import OCI_INDEX, OCI_MANIFEST, Descriptor, Manifest, OciPlatform


class PlatformImage(Struct, frozen=True, kw_only=True):
    """An image for one platform, with its attestation manifests (see `store_attestation`).

    The index refers to the image's stored layer blobs, without recompressing them.
    """

    image: ImageRecord
    platform: OciPlatform
    attestations: Sequence[IndexEntry] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class IndexSpec:
    """The images of an index; `image` is the id of the image for this host's platform."""

    image: str
    platform_images: Sequence[PlatformImage]
    annotations: Mapping[str, str] = field(default_factory=dict)


async def create_index(env: ImagesEnv, spec: IndexSpec, holds: ExitStack) -> IndexRecord:
    """Store an index and the manifests of its images; return the index's record.

    Errors:  NoSpaceLeft, Internal.
    """
    entries = [
        await store_image_entry(env, platform_image.image, platform_image.platform, holds)
        for platform_image in spec.platform_images
    ]
    entries += [
        attestation
        for platform_image in spec.platform_images
        for attestation in platform_image.attestations
    ]
    return await store_index(env, spec.image, entries, holds, spec.annotations)


async def store_index(
    env: ImagesEnv,
    image_id: str,
    entries: Sequence[IndexEntry],
    holds: ExitStack,
    annotations: Mapping[str, str] | None = None,
) -> IndexRecord:
    """Store an index of stored manifests. Errors: NoSpaceLeft, Internal."""
    document = encode_index([entry.descriptor for entry in entries], annotations or {})
    await store_document(env, document, holds)
    descriptor = create_descriptor(document, OCI_INDEX)
    return IndexRecord(image=image_id, descriptor=descriptor, entries=list(entries))


async def store_image_entry(
    env: ImagesEnv, image: ImageRecord, platform: OciPlatform, holds: ExitStack
) -> IndexEntry:
    """Store an image's manifest; return its index entry. Errors: NoSpaceLeft, Internal."""
    descriptor, document = get_manifest(env, image)
    await store_document(env, document, holds)
    blobs = [descriptor.digest, image.config_digest or image.id, *image.layer_digests]
    holds.enter_context(env.store.holding(blobs))
    with_platform = replace(descriptor, platform=platform)
    return IndexEntry(descriptor=with_platform, blobs=blobs, image=image.id)


async def store_attestation(
    env: ImagesEnv, image: Descriptor, manifest: Manifest, holds: ExitStack
) -> IndexEntry:
    """Store an attestation manifest; return its index entry, which refers to the attested image.

    `image` describes the image's manifest: see `get_manifest`. The blobs that `manifest` lists must
    be in the store, and held by the caller.
    Errors:  NoSpaceLeft, Internal.
    """
    document = encode_manifest(manifest)
    await store_document(env, document, holds)
    descriptor = create_descriptor(document, manifest.mediaType or OCI_MANIFEST)
    referenced = [manifest.config.digest, *(layer.digest for layer in manifest.layers)]
    return IndexEntry(
        descriptor=as_attestation(descriptor, image), blobs=[descriptor.digest, *referenced]
    )


async def store_document(
    env: ImagesEnv, document: bytes, holds: ExitStack, digest: str = ""
) -> str:
    """Store a small blob, protect it from garbage collection, and return its digest.

    Errors:  InvalidArgument if `digest` is given and does not match.
    """
    digest = digest or digest_of(document)
    holds.enter_context(env.store.holding([digest]))
    env.store.indexes.gc_candidates.add(digest)
    await env.blobs.ingest(single_chunk(document), digest)
    return digest
