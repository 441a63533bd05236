"""Read or generate the manifest of an image, and summarize manifests for the API."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from msgspec import UNSET

from api.types.images import (
    AttestationManifestData,
    ImageManifestData,
    ImageManifestSummary,
    ManifestSize,
    UnpackedSize,
)
from engine.core.images.index_document import attested_digest, create_descriptor
from engine.core.images.push_plan import detect_compression, encode_manifest
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexRecord
from registry.core.manifest import (
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
    parse_manifest,
)

_MAGIC_BYTES = 4


def get_manifest(env: ImagesEnv, image: ImageRecord) -> tuple[Descriptor, bytes]:
    """Return the descriptor and the bytes of an image's manifest.

    The original manifest is used if it is still valid; otherwise a new manifest is generated.
    """
    return read_stored_manifest(env, image) or generate_manifest(env, image, {})


def read_stored_manifest(env: ImagesEnv, image: ImageRecord) -> tuple[Descriptor, bytes] | None:
    """Return the pulled or loaded manifest of an image, if it still matches the stored layers."""
    if not image.manifest_digest or not env.blobs.has(image.manifest_digest):
        return None
    document = env.blobs.read(image.manifest_digest)
    manifest = parse_manifest(document)
    # Loading a previously pulled image replaces its layer blobs, so the manifest may be stale.
    layers = manifest.layers if isinstance(manifest, Manifest) else []
    if [layer.digest for layer in layers] != image.layer_digests:
        return None
    media_type = msgspec.json.decode(document).get("mediaType") or OCI_MANIFEST
    descriptor = Descriptor(mediaType=media_type, digest=image.manifest_digest, size=len(document))
    return descriptor, document


def generate_manifest(
    env: ImagesEnv, image: ImageRecord, replaced: Mapping[str, Descriptor]
) -> tuple[Descriptor, bytes]:
    """Generate an OCI manifest for an image; `replaced` overrides layer descriptors by digest."""
    document = encode_manifest(
        Manifest(
            schemaVersion=2,
            mediaType=OCI_MANIFEST,
            config=_descriptor(env, OCI_CONFIG, image.id),
            layers=[
                replaced.get(digest) or _layer_descriptor(env, digest)
                for digest in image.layer_digests
            ],
        )
    )
    return create_descriptor(document, OCI_MANIFEST), document


def _layer_descriptor(env: ImagesEnv, digest: str) -> Descriptor:
    compression = detect_compression(env.blobs.head(digest, _MAGIC_BYTES))
    return _descriptor(env, f"{OCI_LAYER}+{compression}" if compression else OCI_LAYER, digest)


def _descriptor(env: ImagesEnv, media_type: str, digest: str) -> Descriptor:
    return Descriptor(mediaType=media_type, digest=digest, size=env.blobs.size(digest))


def summarize_manifests(
    env: ImagesEnv, image: ImageRecord, index: IndexRecord | None
) -> list[ImageManifestSummary]:
    """Summarize each manifest of an index or, without an index, the image's manifest."""
    if index is None:
        descriptor, document = get_manifest(env, image)
        blobs = {image.id, *image.layer_digests}
        content_bytes = len(document) + sum(env.blobs.size(digest) for digest in blobs)
        return [_summarize_image(env, image, descriptor, content_bytes)]
    summaries = []
    for entry in index.entries:
        content_bytes = sum(env.blobs.size(digest) for digest in {*entry.blobs})
        entry_image = env.store.find(entry.image)
        if entry_image is not None:
            summaries.append(_summarize_image(env, entry_image, entry.descriptor, content_bytes))
            continue
        subject = attested_digest(entry.descriptor)
        summaries.append(
            ImageManifestSummary(
                ID=entry.descriptor.digest,
                Descriptor=entry.descriptor,
                Available=True,
                Size=ManifestSize(Total=content_bytes, Content=content_bytes),
                Kind="attestation" if subject else "unknown",
                AttestationData=AttestationManifestData(subject) if subject else UNSET,
            )
        )
    return summaries


def _summarize_image(
    env: ImagesEnv, image: ImageRecord, descriptor: Descriptor, content_bytes: int
) -> ImageManifestSummary:
    data = ImageManifestData(
        Platform=descriptor.platform or image.platform,
        Containers=[
            ref.container_id for ref in env.container_image_refs() if ref.image_id == image.id
        ],
        Size=UnpackedSize(image.size),
    )
    return ImageManifestSummary(
        ID=descriptor.digest,
        Descriptor=descriptor,
        Available=True,
        Size=ManifestSize(Total=content_bytes + image.size, Content=content_bytes),
        ImageData=data,
    )
