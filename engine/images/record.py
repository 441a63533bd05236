"""The stored records of images, of indexes that list them, and of their layers."""

from __future__ import annotations

from msgspec import Struct, field

from api.types.containers import ContainerConfig
from engine.core.images.manifest import Descriptor, OciPlatform


class ImageRecord(Struct, frozen=True, kw_only=True):
    """A complete image: all its layers are unpacked.

    `id` is the digest of the configuration blob, `sha256:<64 hex>`; where the manifest names that
    blob by another algorithm, `config_digest` is its name there. `layer_digests` name the blobs
    as stored (maybe compressed), `diff_ids` and `chain_ids` the same layers, base first. `size`
    is the sum of the unpacked layers in bytes. `created` is RFC 3339.
    `parent` is the id of the image that a commit was based on.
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

    @property
    def platform(self) -> OciPlatform:
        """The platform that the image runs on."""
        return OciPlatform(os=self.os, architecture=self.architecture, variant=self.variant)

    @property
    def blobs(self) -> list[str]:
        """The blobs that the image needs."""
        others = (self.config_digest, self.manifest_digest, *self.layer_digests)
        return [self.id, *filter(None, others)]


class IndexEntry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A manifest that an index lists.

    `blobs` are the manifest itself, its configuration, and its layers, base first. `image` is the
    id of the image that it describes, or "" for another artifact, such as an attestation.
    """

    descriptor: Descriptor
    blobs: list[str]
    image: str = ""

    @property
    def layers(self) -> list[str]:
        """The layers as they are stored, base first."""
        return self.blobs[2:]


class IndexRecord(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The multi-platform index that a reference points to, in addition to the image `image`.

    `descriptor` describes the index's blob. If the reference points to another image than `image`,
    the record is stale: an older release has moved the tag.
    """

    image: str
    descriptor: Descriptor
    entries: list[IndexEntry]

    @property
    def images(self) -> list[str]:
        """The ids of the images that it lists."""
        return [entry.image for entry in self.entries if entry.image]

    @property
    def blobs(self) -> list[str]:
        """The blobs that it needs, its own document included."""
        listed = (digest for entry in self.entries for digest in entry.blobs)
        return [self.descriptor.digest, *listed]


class CompressedForm(Struct, frozen=True):
    """The digest and size of an uncompressed blob after gzip, as it was pushed."""

    digest: str
    size: int


class LayerRecord(Struct, frozen=True):
    """An unpacked layer: uncompressed digest, chain id, bytes of its files."""

    diff_id: str
    chain_id: str
    size: int
