"""The media types that Skep requests from registries and accepts in images."""

from __future__ import annotations

from skep.registry.core.manifest import (
    DOCKER_LIST,
    DOCKER_MANIFEST,
    OCI_CONFIG,
    OCI_INDEX,
    OCI_LAYER,
    OCI_MANIFEST,
)

ACCEPTED_MANIFESTS = (DOCKER_MANIFEST, DOCKER_LIST, OCI_INDEX, OCI_MANIFEST)
INDEX_MEDIA_TYPES = frozenset({DOCKER_LIST, OCI_INDEX})
SCHEMA_1_MEDIA_TYPES = frozenset(
    {
        "application/vnd.docker.distribution.manifest.v1+json",
        "application/vnd.docker.distribution.manifest.v1+prettyjws",
    }
)
_DOCKER_CONFIG = "application/vnd.docker.container.image.v1+json"
_DOCKER_LAYER = "application/vnd.docker.image.rootfs.diff.tar"
# Early registries and tools used the last four as config media types.
_CONFIG_MEDIA_TYPES = frozenset({
    _DOCKER_CONFIG, OCI_CONFIG, "application/octet-stream", "application/json", "text/html", "",
})  # fmt: skip
_LAYER_PREFIXES = (
    _DOCKER_LAYER,
    OCI_LAYER,
    "application/vnd.docker.image.rootfs.foreign.diff.tar",
    "application/vnd.oci.image.layer.nondistributable.v1.tar",
)
_COMPRESSION_SUFFIXES = frozenset({"", ".gzip", ".zstd", "+gzip", "+zstd"})


def parse_media_type(content_type: str) -> str:
    """Return a Content-Type without its parameters, in lower case."""
    return content_type.partition(";")[0].strip().lower()


def is_config(media_type: str) -> bool:
    """Return whether this is the media type of an image config, and not of a chart or signature."""
    return media_type in _CONFIG_MEDIA_TYPES


def is_layer(media_type: str) -> bool:
    """Return whether a blob of this type is a tar that can be unpacked."""
    return any(
        media_type.removeprefix(prefix) in _COMPRESSION_SUFFIXES
        for prefix in _LAYER_PREFIXES
        if media_type.startswith(prefix)
    )
