"""Encode and filter OCI image indexes, and link attestations to their images.

Source:  OCI image spec 1.1, image-index.md; "Image attestation storage" of BuildKit.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec
from msgspec.structs import replace

from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import (
    OCI_INDEX,
    Descriptor,
    ImageIndex,
    OciPlatform,
    parse_manifest,
)

# Annotation keys that link an attestation manifest to its image.
REFERENCE_TYPE = "vnd.docker.reference.type"
REFERENCE_DIGEST = "vnd.docker.reference.digest"
ATTESTATION = "attestation-manifest"

MAX_ATTESTATION_BYTES = 64 << 20
"""The size limit for one image's attestations, which are read into memory."""


def encode_index(entries: Sequence[Descriptor], annotations: Mapping[str, str]) -> bytes:
    """Encode an index deterministically, so that equal entries give the same digest."""
    index = ImageIndex(
        schemaVersion=2,
        mediaType=OCI_INDEX,
        manifests=list(entries),
        annotations=dict(sorted(annotations.items())),
    )
    return msgspec.json.encode(index)


def replace_entries(document: bytes, entries: Sequence[Descriptor]) -> bytes:
    """Return an index document with its entries replaced."""
    return msgspec.json.encode(replace(parse_manifest(document), manifests=list(entries)))


def create_descriptor(document: bytes, media_type: str) -> Descriptor:
    """Return the descriptor of a document."""
    return Descriptor(mediaType=media_type, digest=digest_of(document), size=len(document))


def as_attestation(manifest: Descriptor, image: Descriptor) -> Descriptor:
    """Return the index entry that marks `manifest` as the attestation manifest of `image`."""
    return replace(
        manifest,
        platform=OciPlatform(architecture="unknown", os="unknown"),
        annotations={REFERENCE_DIGEST: image.digest, REFERENCE_TYPE: ATTESTATION},
    )


def attested_digest(entry: Descriptor) -> str:
    """Return the digest of the image that an entry attests, "" for other entries."""
    if entry.annotations.get(REFERENCE_TYPE) != ATTESTATION:
        return ""
    return entry.annotations.get(REFERENCE_DIGEST, "")
