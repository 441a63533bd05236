"""The attestation manifest, which an index lists next to the image that it describes.

Source:  BuildKit's documentation, "Image attestation storage".
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from engine.builder.attestations.core.statement import Attestation, Subject, encode_statement
from engine.core.images.push_plan import encode_manifest
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import (
    DOCKER_MANIFEST,
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
    parse_manifest,
)

IN_TOTO_MEDIA_TYPE = "application/vnd.in-toto+json"
PREDICATE_TYPE_ANNOTATION = "in-toto.io/predicate-type"
_UNKNOWN = "unknown"


def create_attestation_manifest(
    attestations: Sequence[Attestation], subjects: Sequence[Subject]
) -> tuple[Manifest, list[bytes]]:
    """Return the manifest and its blobs: the config first, then the statements."""
    documents = [encode_statement(attestation, subjects) for attestation in attestations]
    layers = [
        _to_descriptor(
            IN_TOTO_MEDIA_TYPE, document, {PREDICATE_TYPE_ANNOTATION: attestation.predicate_type}
        )
        for attestation, document in zip(attestations, documents, strict=True)
    ]
    config: dict[str, Any] = {
        "architecture": _UNKNOWN,
        "os": _UNKNOWN,
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [layer.digest for layer in layers]},
    }
    config_blob = msgspec.json.encode(config)
    manifest = Manifest(
        schemaVersion=2,
        mediaType=OCI_MANIFEST,
        config=_to_descriptor(OCI_CONFIG, config_blob, {}),
        layers=layers,
    )
    return manifest, [config_blob, *documents]


def to_oci_manifest(manifest: Manifest) -> Manifest:
    """Return an image manifest with OCI media types, as an OCI index requires."""
    if manifest.mediaType != DOCKER_MANIFEST:
        return manifest
    return replace(
        manifest,
        mediaType=OCI_MANIFEST,
        config=replace(manifest.config, mediaType=OCI_CONFIG),
        layers=[replace(layer, mediaType=f"{OCI_LAYER}+gzip") for layer in manifest.layers],
    )


def annotate_manifest(document: bytes, annotations: Mapping[str, str]) -> bytes:
    """Add annotations to an image manifest, converting it to OCI, which supports them."""
    manifest = parse_manifest(document)
    assert isinstance(manifest, Manifest)
    merged = {**manifest.annotations, **annotations}
    return encode_manifest(replace(to_oci_manifest(manifest), annotations=merged))


def _to_descriptor(media_type: str, document: bytes, annotations: dict[str, str]) -> Descriptor:
    return Descriptor(
        mediaType=media_type, digest=digest_of(document), size=len(document),
        annotations=annotations,
    )  # fmt: skip
