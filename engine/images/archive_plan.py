"""Plan the load of an image archive, from Docker's manifest.json or an OCI index.json."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from engine.images.core.image_names import check_not_ambiguous
from engine.images.core.index_document import REFERENCE_TYPE, attested_digest
from engine.images.core.platform import best_match
from engine.images.core.push_plan import encode_manifest
from engine.images.ports import StagedArchive
from skep.api.errors import InvalidArgument
from skep.api.go_json import convert_like_go
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.images import LoadManifestItem
from skep.registry.core.digest import digest_of, layout_blob_path
from skep.registry.core.manifest import (
    INDEX_MEDIA_TYPES,
    MAX_MANIFEST_BYTES,
    OCI_CONFIG,
    OCI_LAYER,
    OCI_MANIFEST,
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    is_config,
    parse_manifest,
)


@dataclass(frozen=True, slots=True)
class PlannedEntry:
    """An index entry whose manifest and blobs are all present in the archive."""

    descriptor: Descriptor
    manifest: Manifest

    @property
    def is_image(self) -> bool:
        """Whether the entry is a Linux container image, of any architecture."""
        platform = self.descriptor.platform
        return (
            REFERENCE_TYPE not in self.descriptor.annotations
            and is_config(self.manifest.config.mediaType)
            and (platform is None or platform.os in {"", "linux"})
        )

    @property
    def members(self) -> list[str]:
        """The archive paths of the manifest, config and layers."""
        return [
            layout_blob_path(blob.digest)
            for blob in (self.descriptor, self.manifest.config, *self.manifest.layers)
        ]


@dataclass(frozen=True, slots=True)
class PlannedIndex:
    """An index in the archive, with the entries to load."""

    descriptor: Descriptor
    entries: Sequence[PlannedEntry]


@dataclass(frozen=True, slots=True)
class PlannedImage:
    """An image in the archive: the tar member names of its blobs, and its normalized references.

    `index` is the multi-platform index that lists the image; the references apply to both.
    """

    config: str
    layers: Sequence[str]
    references: Sequence[str]
    manifest: str = ""
    index: PlannedIndex | None = None


class _InvalidDockerManifest(InvalidArgument):
    """The archive's manifest.json is not in Docker's format."""


def plan_archive(
    staging: StagedArchive, host_platform: OciPlatform, requested: Sequence[OciPlatform] = ()
) -> list[PlannedImage]:
    """Return the images to load. A tagged index is limited to the `requested` platforms, if any.

    Errors:  InvalidArgument.
    """
    names = staging.names()
    if "manifest.json" in names and not _has_index(staging):
        try:
            return _plan_docker(staging)
        except _InvalidDockerManifest:
            if "index.json" not in names:
                raise
    if "index.json" in names:
        return _plan_oci(staging, host_platform, requested)
    if "repositories" in names:
        raise InvalidArgument(
            "this archive has no manifest.json: the format of Docker before 1.10 is not supported"
        )
    raise InvalidArgument("invalid archive: does not contain a manifest.json or an index.json")


def _plan_docker(staging: StagedArchive) -> list[PlannedImage]:
    document = staging.read("manifest.json", MAX_MANIFEST_BYTES)
    try:
        items: list[LoadManifestItem] = convert_like_go(
            msgspec.json.decode(document), list[LoadManifestItem]
        )
    except (msgspec.MsgspecError, RecursionError) as error:
        raise _InvalidDockerManifest(f"invalid manifest.json: {error}") from error
    images, layout_entries = [], _list_layout_manifests(staging)
    for item in items:
        references = []
        for repo_tag in item.RepoTags or []:
            reference = parse_normalized(repo_tag)
            if not reference.tag or reference.digest:
                raise InvalidReference(f'invalid tag "{repo_tag}"')
            references.append(str(check_not_ambiguous(reference)))
        entry = layout_entries.get(item.Config)
        if entry and _has_same_layers(entry.manifest, item.Layers) and not _is_generated(entry):
            manifest, config, *layers = entry.members
            images.append(PlannedImage(config, layers, references, manifest))
        else:
            images.append(PlannedImage(item.Config, item.Layers, references))
    return images


def _list_layout_descriptors(staging: StagedArchive) -> list[Descriptor]:
    """Return the entries of index.json, or [] if it is missing or invalid.

    An invalid index.json is not an error here, because the load falls back to manifest.json.
    """
    if "index.json" in staging.names():
        with suppress(InvalidArgument):
            layout = parse_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
            return layout.manifests if isinstance(layout, ImageIndex) else []
    return []


def _list_layout_manifests(staging: StagedArchive) -> dict[str, PlannedEntry]:
    """Return the valid manifests of index.json, keyed by their config's archive path."""
    entries = {}
    for descriptor in _list_layout_descriptors(staging):
        with suppress(InvalidArgument):
            if entry := _plan_entry(staging, descriptor):
                entries[layout_blob_path(entry.manifest.config.digest)] = entry
    return entries


def _has_same_layers(manifest: Manifest, members: Sequence[str]) -> bool:
    """Return whether a manifest lists the layers of manifest.json, or compressed copies of them."""
    paths = [layout_blob_path(layer.digest) for layer in manifest.layers]
    return len(paths) == len(members) and all(
        path == member or path not in members for path, member in zip(paths, members, strict=True)
    )


def _is_generated(entry: PlannedEntry) -> bool:
    """Return whether a manifest equals the one that the store generates for uncompressed layers.

    Such a manifest is not stored, so that saving and loading an image does not change what a later
    push uploads.
    """
    config, layers = entry.manifest.config, entry.manifest.layers
    generated = Manifest(
        schemaVersion=2,
        mediaType=OCI_MANIFEST,
        config=Descriptor(mediaType=OCI_CONFIG, digest=config.digest, size=config.size),
        layers=[
            Descriptor(mediaType=OCI_LAYER, digest=blob.digest, size=blob.size) for blob in layers
        ],
    )
    return digest_of(encode_manifest(generated)) == entry.descriptor.digest


def _has_index(staging: StagedArchive) -> bool:
    """Return whether an OCI layout lists an index, which manifest.json cannot represent.

    Errors:  InvalidArgument if the index or one of its blobs is corrupt.
    """
    return any(
        _plan_index(staging, descriptor)
        for descriptor in _list_layout_descriptors(staging)
        if descriptor.mediaType in INDEX_MEDIA_TYPES
    )


def _plan_oci(
    staging: StagedArchive, host_platform: OciPlatform, requested: Sequence[OciPlatform]
) -> list[PlannedImage]:
    index = parse_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
    if not isinstance(index, ImageIndex):
        raise InvalidArgument("invalid archive: index.json is not an image index")
    images: list[PlannedImage] = []
    for descriptor in index.manifests:
        references = _read_reference_annotations(descriptor)
        planned_index = _plan_index(staging, descriptor, requested)
        selected = (
            _select_image(planned_index, host_platform)
            if planned_index
            else _select_manifest(staging, descriptor, requested[0] if requested else host_platform)
        )
        if not references:  # the store cannot keep an untagged index
            planned_index = None
        if selected is None:
            continue
        manifest_descriptor, manifest = selected
        path = layout_blob_path(manifest_descriptor.digest)
        duplicates = (
            other for other in images if (other.manifest, other.index) == (path, planned_index)
        )
        if duplicate := next(duplicates, None):
            images.remove(duplicate)
            references = [*duplicate.references, *references]
        layers = [_verify_member(staging, layer) for layer in manifest.layers]
        config = _verify_member(staging, manifest.config)
        images.append(PlannedImage(config, layers, references, path, planned_index))
    if not images:
        raise InvalidArgument("invalid archive: it contains no image for this platform")
    return images


def _select_manifest(
    staging: StagedArchive, descriptor: Descriptor, platform: OciPlatform
) -> tuple[Descriptor, Manifest] | None:
    """Return a descriptor's image manifest; for an index, the best match for the platform."""
    if REFERENCE_TYPE in descriptor.annotations:
        return None
    document = _read_manifest(staging, descriptor)
    if isinstance(document, Manifest):
        return descriptor, document
    best = best_match(document.manifests, platform)
    if best is None or layout_blob_path(best.digest) not in staging.names():
        return None
    platform_manifest = _read_manifest(staging, best)
    if not isinstance(platform_manifest, Manifest):
        raise InvalidArgument("an image index inside of an image index is not supported")
    return best, platform_manifest


def _plan_index(
    staging: StagedArchive, descriptor: Descriptor, requested: Sequence[OciPlatform] = ()
) -> PlannedIndex | None:
    """Plan the load of an index; return None if it is not an index, or has no image to load.

    Errors:  InvalidArgument if a manifest is malformed or a digest does not match.
    """
    names = staging.names()
    if layout_blob_path(descriptor.digest) not in names:
        return None
    index = _read_manifest(staging, descriptor)
    if not isinstance(index, ImageIndex):
        return None
    entries = [entry for child in index.manifests if (entry := _plan_entry(staging, child))]
    if requested:
        images = [entry.descriptor for entry in entries if entry.is_image]
        digests = {best.digest for platform in requested if (best := best_match(images, platform))}
        entries = [
            entry
            for entry in entries
            if digests & {entry.descriptor.digest, attested_digest(entry.descriptor)}
        ]
    if not any(entry.is_image for entry in entries):
        return None
    return PlannedIndex(replace(descriptor, annotations={}), entries)


def _plan_entry(staging: StagedArchive, descriptor: Descriptor) -> PlannedEntry | None:
    """Verify a manifest and its blobs; return None if any is missing. Errors: InvalidArgument."""
    names = staging.names()
    if layout_blob_path(descriptor.digest) not in names:
        return None
    manifest = _read_manifest(staging, descriptor)
    if not isinstance(manifest, Manifest):
        return None
    entry = PlannedEntry(descriptor, manifest)
    if not names.issuperset(entry.members):
        return None
    for blob in (manifest.config, *manifest.layers):
        _verify_member(staging, blob)
    return entry


def _select_image(index: PlannedIndex, platform: OciPlatform) -> tuple[Descriptor, Manifest]:
    """Return an index's image for a platform, or else its first image."""
    images = [entry for entry in index.entries if entry.is_image]
    best = best_match([entry.descriptor for entry in images], platform)
    entry = next((entry for entry in images if entry.descriptor is best), images[0])
    return entry.descriptor, entry.manifest


def _read_reference_annotations(descriptor: Descriptor) -> list[str]:
    name = descriptor.annotations.get("io.containerd.image.name", "")
    if not name:
        name = descriptor.annotations.get("org.opencontainers.image.ref.name", "")
        if ":" not in name and "/" not in name:
            return []
    return [str(check_not_ambiguous(parse_normalized(name)).with_default_tag())]


def _read_manifest(staging: StagedArchive, descriptor: Descriptor) -> Manifest | ImageIndex:
    return parse_manifest(staging.read(_verify_member(staging, descriptor), MAX_MANIFEST_BYTES))


def _verify_member(staging: StagedArchive, descriptor: Descriptor) -> str:
    """Verify the digest and the size of a member, and return its name."""
    name = layout_blob_path(descriptor.digest)
    if staging.digest(name) != descriptor.digest or staging.size(name) != descriptor.size:
        raise InvalidArgument(f"{name} in the archive does not have the digest or size it claims")
    return name
