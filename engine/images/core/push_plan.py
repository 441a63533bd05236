"""Plan a push: build the manifest in the image's original format.

Source:  OCI image spec 1.1 (manifest.md), Docker image manifest 2 schema 2.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import msgspec

from skep.api.references import Reference, parse_normalized
from skep.registry.core.manifest import (
    DOCKER_MANIFEST,
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    Manifest,
)

_DOCKER_CONFIG = "application/vnd.docker.container.image.v1+json"
_DOCKER_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_GZIP_MAGIC = b"\x1f\x8b"
_ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"

Blob = tuple[str, int]  # digest and size


def detect_compression(head: bytes) -> str:
    """Detect a blob's compression from its first bytes: "gzip", "zstd" or ""."""
    if head.startswith(_GZIP_MAGIC):
        return "gzip"
    return "zstd" if head.startswith(_ZSTD_MAGIC) else ""


def build_manifest(
    config: Blob, layers: Sequence[Blob], compressions: Sequence[str], *, is_oci: bool
) -> Manifest:
    """Build an image manifest; `compressions` lists the compression of each layer.

    Docker's schema 2 has no zstd media type, so an image with such a layer gets an OCI manifest.
    """
    as_oci = is_oci or "zstd" in compressions
    return Manifest(
        schemaVersion=2,
        mediaType=OCI_MANIFEST if as_oci else DOCKER_MANIFEST,
        config=_to_descriptor(OCI_CONFIG if as_oci else _DOCKER_CONFIG, config),
        layers=[
            _to_descriptor(f"{OCI_LAYER}+{compression}" if as_oci else _DOCKER_LAYER, blob)
            for blob, compression in zip(layers, compressions, strict=True)
        ],
    )


def _to_descriptor(media_type: str, blob: Blob) -> Descriptor:
    digest, size = blob
    return Descriptor(mediaType=media_type, digest=digest, size=size)


def encode_manifest(manifest: Manifest) -> bytes:
    """Encode a manifest deterministically, so that equal content has the same digest."""
    return msgspec.json.encode(manifest)


def list_mount_sources(target: Reference, references: Iterable[str]) -> list[str]:
    """Return the repositories from which a cross-repository mount may succeed.

    A digest reference in another repository of the target's registry means that the image was
    pulled from there or pushed there. The result is sorted, and excludes the target.
    """
    paths = {
        reference.path
        for reference in map(parse_normalized, references)
        if reference.digest and reference.domain == target.domain and reference.path != target.path
    }
    return sorted(paths)


def find_repository_references(repository: Reference, references: Iterable[str]) -> list[Reference]:
    """Return a repository's local tag and digest references, sorted."""
    names = [parse_normalized(name) for name in references if name.startswith(repository.name)]
    return sorted(name for name in names if name.name == repository.name)
