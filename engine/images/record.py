"""The database records of images, multi-platform indexes and layers."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.containers import ContainerConfig
from skep.registry.core.manifest import Descriptor, OciPlatform


class ImageRecord(Struct, frozen=True, kw_only=True):
    """A complete image: all its layers are unpacked.

    `id` is the sha256 digest of the config blob. `config_digest` is set only if the manifest uses
    another digest algorithm for that blob. `layer_digests` identify the stored, possibly compressed
    blobs; `diff_ids` and `chain_ids` identify the same layers. All three lists start at the base
    layer. `size` is the total size of the unpacked layers in bytes. `created` is an RFC 3339
    timestamp. `parent` is the id of a committed image's parent. `descriptor` describes the manifest
    that `save` writes; it is None if an older release wrote the record or a blob is missing.
    `registry_manifests` are manifests from registries that list the layers in another compression.
    They prove to other nodes that this image has a registry's digest.

    An *automatic* image came to the node for the swarm, and no user has stored it since. Only
    `ImageStore.put` sets `is_automatic`. An older release drops the field when it rewrites the
    record, which makes the image the user's.
    """

    id: str
    manifest_digest: str = ""
    config_digest: str = ""
    parent: str = ""
    config: ContainerConfig = field(default_factory=ContainerConfig)
    created: str = ""
    author: str = ""
    comment: str = ""
    architecture: str = ""
    variant: str = ""
    os: str = "linux"
    os_version: str = ""
    layer_digests: list[str] = field(default_factory=list)
    diff_ids: list[str] = field(default_factory=list)
    chain_ids: list[str] = field(default_factory=list)
    size: int = 0
    tagged_ns: int = 0
    descriptor: Descriptor | None = None
    registry_manifests: list[str] = field(default_factory=list)
    is_automatic: bool = False

    @property
    def platform(self) -> OciPlatform:
        """The platform that the image runs on."""
        return OciPlatform(os=self.os, architecture=self.architecture, variant=self.variant)

    @property
    def blobs(self) -> list[str]:
        """The digests of the image's config, manifests and layers."""
        others = (self.config_digest, self.manifest_digest, *self.layer_digests)
        return [self.id, *filter(None, others), *self.registry_manifests]


class IndexEntry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A manifest that an index lists.

    `blobs` are the manifest itself, its configuration, and its layers, base first. `image` is the
    id of the image that it describes, or "" for another artifact, such as an attestation.
    If a pull reused layers that were compressed differently, `descriptor` describes a manifest
    generated for the stored blobs, and `original` describes the manifest in the registry's index.
    """

    descriptor: Descriptor
    blobs: list[str]
    image: str = ""
    original: Descriptor | None = None

    @property
    def listed(self) -> Descriptor:
        """The entry's descriptor as it appears in the index document."""
        return self.original or self.descriptor

    @property
    def layers(self) -> list[str]:
        """The digests of the stored layer blobs, base first."""
        return self.blobs[2:]


class IndexRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A multi-platform image index.

    `descriptor` describes the index's blob. `image` is the id of the image for the host's platform,
    to which the index's reference also points. If the reference points to a different image, the
    record is stale: an older release without index support has moved the tag. `is_partial` is true
    if the index lists manifests that are not stored, such as for platforms that were not pulled.
    """

    image: str
    descriptor: Descriptor
    entries: list[IndexEntry]
    is_partial: bool = False

    def find_entry(self, image_id: str) -> IndexEntry | None:
        """Return the entry of an image."""
        return next((entry for entry in self.entries if entry.image == image_id), None)

    @property
    def images(self) -> list[str]:
        """The ids of the images in the index."""
        return list(dict.fromkeys(entry.image for entry in self.entries if entry.image))

    @property
    def blobs(self) -> list[str]:
        """The digests of the index document and of all blobs of its entries."""
        listed = (digest for entry in self.entries for digest in entry.blobs)
        return [self.descriptor.digest, *listed]


class CompressedBlobInfo(Struct, frozen=True):
    """The digest and size of the gzip blob that was pushed for an uncompressed layer."""

    digest: str
    size: int


class LayerRecord(Struct, frozen=True):
    """An unpacked layer: its diff id, its chain id, and the size of its files in bytes."""

    diff_id: str
    chain_id: str
    size: int
