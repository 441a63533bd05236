"""Read or generate the manifest of an image, and summarize manifests for the API."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from msgspec.structs import replace

from engine.images.core.index_document import attested_digest, create_descriptor
from engine.images.core.push_plan import detect_compression, encode_manifest
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from skep.api.errors import SkepError
from skep.api.types.images import (
    AttestationManifestData,
    ImageManifestData,
    ImageManifestSummary,
    ManifestSize,
    UnpackedSize,
)
from skep.registry.core.manifest import (
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    ImageIndex,
    Manifest,
    parse_manifest,
)

_MAGIC_BYTES = 4
_GZIP_SIZE_BYTES = 4  # RFC 1952, ISIZE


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


def generate_local_manifest(env: ImagesEnv, image: ImageRecord) -> tuple[Descriptor, bytes]:
    """Generate the manifest that `save` writes, whose digest is a built image's local digest."""
    return generate_manifest(env, image, _describe_decompressed_layers(env, image))


def with_descriptor(env: ImagesEnv, image: ImageRecord) -> ImageRecord:
    """Return the image with its `descriptor` set, or unchanged if a blob is unreadable."""
    try:
        descriptor, _ = read_stored_manifest(env, image) or generate_local_manifest(env, image)
    except (SkepError, OSError):
        return image
    return replace(image, descriptor=descriptor)


def has_only_gzip_layers(env: ImagesEnv, image: ImageRecord) -> bool:
    """Return whether all layers are gzip, so that push and save can both use them unchanged."""
    return all(_is_gzip(env, digest) for digest in reversed(image.layer_digests))


def _is_gzip(env: ImagesEnv, digest: str) -> bool:
    return detect_compression(env.blobs.head(digest, _MAGIC_BYTES)) == "gzip"


def _describe_decompressed_layers(env: ImagesEnv, image: ImageRecord) -> dict[str, Descriptor]:
    """Return uncompressed descriptors for the gzip layers that `save` decompresses, by blob digest.

    The sizes are read from the gzip trailer, so that a build does not have to decompress its base
    image. The trailer understates the size of multi-member gzip files and of layers of 4 GiB or
    more, so those layers are omitted.
    """
    if has_only_gzip_layers(env, image):
        return {}
    descriptors = {}
    for digest, diff_id, chain in zip(
        image.layer_digests, image.diff_ids, image.chain_ids, strict=True
    ):
        if digest != diff_id and _is_gzip(env, digest):
            size = int.from_bytes(env.blobs.tail(digest, _GZIP_SIZE_BYTES), "little")
            layer = env.store.layer(chain)
            if size > (layer.size if layer else 0):
                descriptors[digest] = Descriptor(mediaType=OCI_LAYER, digest=diff_id, size=size)
    return descriptors


def read_index(env: ImagesEnv, descriptor: Descriptor) -> ImageIndex:
    """Return a stored index document."""
    document = parse_manifest(env.blobs.read(descriptor.digest))
    assert isinstance(document, ImageIndex)
    return document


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
        if image.descriptor is None:
            return []
        blobs = {image.id, *image.layer_digests}
        content_bytes = image.descriptor.size + sum(env.blobs.size(digest) for digest in blobs)
        return [_summarize_image(env, image, image.descriptor, content_bytes)]
    entries = {entry.listed.digest: entry for entry in index.entries}
    return [
        _summarize_entry(env, descriptor, entries.get(descriptor.digest))
        for descriptor in read_index(env, index.descriptor).manifests
    ]


def _summarize_entry(
    env: ImagesEnv, descriptor: Descriptor, entry: IndexEntry | None
) -> ImageManifestSummary:
    """Summarize a manifest of an index; `entry` is None if the manifest is not stored."""
    content_bytes = sum(map(env.blobs.size, {*entry.blobs})) if entry else 0
    if entry and (image := env.store.find(entry.image)):
        return _summarize_image(env, image, descriptor, content_bytes)
    summary = ImageManifestSummary(
        ID=descriptor.digest,
        Descriptor=descriptor,
        Available=entry is not None,
        Size=ManifestSize(Total=content_bytes, Content=content_bytes),
        Kind="unknown",
    )
    if subject := attested_digest(descriptor):
        return replace(
            summary, Kind="attestation", AttestationData=AttestationManifestData(subject)
        )
    if entry is None and descriptor.platform:
        data = ImageManifestData(descriptor.platform, [], UnpackedSize(0))
        return replace(summary, Kind="image", ImageData=data)
    return summary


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
