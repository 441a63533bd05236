"""Parse and validate untrusted image manifests and indexes, and define the accepted media types.

Source:  OCI image spec 1.1 (manifest.md, image-index.md), Docker image manifest 2 schema 2.
"""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import Struct, field

from skep.api.errors import InvalidArgument
from skep.api.go_json import convert_like_go
from skep.api.json_keys import fold_key
from skep.api.references import is_digest

OCI_INDEX = "application/vnd.oci.image.index.v1+json"
OCI_MANIFEST = "application/vnd.oci.image.manifest.v1+json"
OCI_CONFIG = "application/vnd.oci.image.config.v1+json"
OCI_LAYER = "application/vnd.oci.image.layer.v1.tar"
DOCKER_LIST = "application/vnd.docker.distribution.manifest.list.v2+json"
DOCKER_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"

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

MAX_LAYERS = 125
MAX_MANIFEST_BYTES = 4 << 20

_SIZE_LIMIT = 1 << 63
_SCHEMA_VERSIONS = frozenset({0, 2})  # some tools omit schemaVersion, and other readers ignore it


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


class OciPlatform(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """The platform of an image, with GOOS and GOARCH values."""

    architecture: str = ""
    os: str = ""
    os_version: str = field(default="", name="os.version")
    os_features: list[str] = field(default_factory=list, name="os.features")
    variant: str = ""


class Descriptor(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """An OCI descriptor: a reference to a blob; `size` is in bytes."""

    mediaType: str = ""  # noqa: N815 the spec's spelling
    digest: str
    size: int
    urls: list[str] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    platform: OciPlatform | None = None
    artifactType: str = ""  # noqa: N815 the spec's spelling


class Manifest(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """An image manifest: the descriptors of the config and of the layers, base first."""

    schemaVersion: int = 0  # noqa: N815 the spec's spelling
    mediaType: str = ""  # noqa: N815 the spec's spelling
    artifactType: str = ""  # noqa: N815 the spec's spelling
    config: Descriptor
    layers: list[Descriptor]
    annotations: dict[str, str] = field(default_factory=dict)


class ImageIndex(Struct, frozen=True, omit_defaults=True, kw_only=True):
    """An OCI image index or Docker manifest list."""

    schemaVersion: int = 0  # noqa: N815 the spec's spelling
    mediaType: str = ""  # noqa: N815 the spec's spelling
    artifactType: str = ""  # noqa: N815 the spec's spelling
    manifests: list[Descriptor]
    annotations: dict[str, str] = field(default_factory=dict)


def parse_manifest(document: bytes) -> Manifest | ImageIndex:
    """Parse an image manifest or an index.

    A document that has both `layers` and `manifests`, or whose media type contradicts its content,
    is rejected, because different clients could interpret it differently (CVE-2021-41190).
    Errors:  InvalidArgument.
    """
    raw = {key: value for key, value in _decode(document).items() if value is not None}
    keys = set(map(fold_key, raw))
    is_index = "manifests" in keys
    if is_index and ("layers" in keys or "config" in keys):
        raise InvalidArgument("ambiguous manifest: it has both layers and manifests")
    if not is_index and "fslayers" in keys:
        raise InvalidArgument(
            "image manifest version 2, schema 1 is not supported: push the image again with a "
            "current client"
        )
    if not is_index and "layers" not in keys:
        raw["layers"] = []
    try:
        manifest: Manifest | ImageIndex = convert_like_go(raw, ImageIndex if is_index else Manifest)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed image manifest: {error}") from error
    media_types = (OCI_INDEX, DOCKER_LIST, "") if is_index else (OCI_MANIFEST, DOCKER_MANIFEST, "")
    if manifest.mediaType not in media_types or manifest.schemaVersion not in _SCHEMA_VERSIONS:
        raise InvalidArgument(f"unsupported image manifest: {manifest.mediaType or 'schema 1'}")
    _check_descriptors(
        manifest.manifests
        if isinstance(manifest, ImageIndex)
        else [manifest.config, *manifest.layers]
    )
    return manifest


def _decode(document: bytes) -> dict[str, Any]:
    if len(document) > MAX_MANIFEST_BYTES:
        raise InvalidArgument(f"image manifest is larger than {MAX_MANIFEST_BYTES} bytes")
    try:
        return msgspec.json.decode(document, type=dict[str, Any])
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"malformed image manifest: {error}") from error


def _check_descriptors(descriptors: list[Descriptor]) -> None:
    for descriptor in descriptors:
        if not is_digest(descriptor.digest):
            raise InvalidArgument(f"unsupported digest: {descriptor.digest[:100]}")
        if not 0 <= descriptor.size < _SIZE_LIMIT:
            raise InvalidArgument(f"invalid size of {descriptor.digest}")
