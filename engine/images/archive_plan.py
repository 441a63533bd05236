"""Plan the load of an image archive, from Docker's manifest.json or an OCI index.json."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache

import msgspec
from msgspec.structs import replace

from api.errors import InvalidArgument
from api.go_json import Normalizer, build_normalizer
from api.references import InvalidReference, parse_normalized
from api.types.images import LoadManifestItem
from engine.core.images.image_names import check_not_ambiguous
from engine.core.images.index_document import REFERENCE_TYPE
from engine.core.images.platform import best_match
from engine.ports.storage import StagedArchive
from registry.core.digest import layout_blob_path
from registry.core.manifest import (
    MAX_MANIFEST_BYTES,
    Descriptor,
    ImageIndex,
    Manifest,
    OciPlatform,
    parse_manifest,
)
from registry.core.media_types import INDEX_MEDIA_TYPES, is_config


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
        """The paths in the archive of the manifest, the config and the layers."""
        return [
            layout_blob_path(blob.digest)
            for blob in (self.descriptor, self.manifest.config, *self.manifest.layers)
        ]


@dataclass(frozen=True, slots=True)
class PlannedIndex:
    """An index in the archive, with all its entries."""

    descriptor: Descriptor
    entries: Sequence[PlannedEntry]


@dataclass(frozen=True, slots=True)
class PlannedImage:
    """An image in the archive: the member names of its blobs, and its normalized references.

    `index` is the multi-platform index that lists the image; the references apply to both.
    """

    config: str
    layers: Sequence[str]
    references: Sequence[str]
    manifest: str = ""
    index: PlannedIndex | None = None


class _InvalidDockerManifest(InvalidArgument):
    """The manifest.json does not have Docker's format."""


def plan_archive(
    staging: StagedArchive, host_platform: OciPlatform, requested: OciPlatform | None = None
) -> list[PlannedImage]:
    """Return the images to load; from an index, select the image for one platform.

    If no platform is requested and the archive has all blobs of an index, the whole index is kept.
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


@cache
def _get_json_normalizer() -> Normalizer:
    return build_normalizer(list[LoadManifestItem])


def _plan_docker(staging: StagedArchive) -> list[PlannedImage]:
    document = staging.read("manifest.json", MAX_MANIFEST_BYTES)
    try:
        items = msgspec.convert(
            _get_json_normalizer()(msgspec.json.decode(document)), list[LoadManifestItem]
        )
    except (msgspec.MsgspecError, RecursionError) as error:
        raise _InvalidDockerManifest(f"invalid manifest.json: {error}") from error
    images = []
    for item in items:
        references = []
        for repo_tag in item.RepoTags or []:
            reference = parse_normalized(repo_tag)
            if not reference.tag or reference.digest:
                raise InvalidReference(f'invalid tag "{repo_tag}"')
            references.append(str(check_not_ambiguous(reference)))
        images.append(PlannedImage(item.Config, item.Layers, references))
    return images


def _has_index(staging: StagedArchive) -> bool:
    """Return whether an OCI layout lists an index, which manifest.json cannot represent.

    Errors:  InvalidArgument if the index or one of its blobs is corrupt.
    """
    if "index.json" not in staging.names():
        return False
    try:
        layout = parse_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
    except InvalidArgument:
        return False  # fall back to manifest.json
    descriptors = layout.manifests if isinstance(layout, ImageIndex) else []
    return any(
        _plan_index(staging, descriptor)
        for descriptor in descriptors
        if descriptor.mediaType in INDEX_MEDIA_TYPES
    )


def _plan_oci(
    staging: StagedArchive, host_platform: OciPlatform, requested: OciPlatform | None
) -> list[PlannedImage]:
    index = parse_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
    if not isinstance(index, ImageIndex):
        raise InvalidArgument("invalid archive: index.json is not an image index")
    images: list[PlannedImage] = []
    for descriptor in index.manifests:
        references = _read_reference_annotations(descriptor)
        planned_index = None if requested or not references else _plan_index(staging, descriptor)
        selected = _select_manifest(
            staging, descriptor, requested or host_platform
        ) or _find_first_image(planned_index)
        if selected is None:
            continue
        manifest_descriptor, manifest = selected
        duplicate = next(
            (
                other
                for other in images
                if (other.manifest, other.index)
                == (layout_blob_path(manifest_descriptor.digest), planned_index)
            ),
            None,
        )
        if duplicate is not None:
            images.remove(duplicate)
            references = [*duplicate.references, *references]
        layers = [_verify_member(staging, layer) for layer in manifest.layers]
        config = _verify_member(staging, manifest.config)
        images.append(
            PlannedImage(
                config,
                layers,
                references,
                layout_blob_path(manifest_descriptor.digest),
                planned_index,
            )
        )
    if not images:
        raise InvalidArgument("invalid archive: it contains no image for this platform")
    return images


def _select_manifest(
    staging: StagedArchive, descriptor: Descriptor, platform: OciPlatform
) -> tuple[Descriptor, Manifest] | None:
    """Return a descriptor's image manifest; for an index, the best match for the platform."""
    if REFERENCE_TYPE in descriptor.annotations:
        return None
    document = parse_manifest(staging.read(_verify_member(staging, descriptor), MAX_MANIFEST_BYTES))
    if isinstance(document, Manifest):
        return descriptor, document
    best = best_match(document.manifests, platform)
    if best is None or layout_blob_path(best.digest) not in staging.names():
        return None
    platform_manifest = parse_manifest(
        staging.read(_verify_member(staging, best), MAX_MANIFEST_BYTES)
    )
    if not isinstance(platform_manifest, Manifest):
        raise InvalidArgument("an image index inside of an image index is not supported")
    return best, platform_manifest


def _plan_index(staging: StagedArchive, descriptor: Descriptor) -> PlannedIndex | None:
    """Plan the load of an index; return None if it is not an index, or if a blob is missing.

    Errors:  InvalidArgument if a manifest is malformed or a digest does not match.
    """
    names = staging.names()
    if layout_blob_path(descriptor.digest) not in names:
        return None
    index = parse_manifest(staging.read(_verify_member(staging, descriptor), MAX_MANIFEST_BYTES))
    if not isinstance(index, ImageIndex):
        return None
    entries = []
    for child in index.manifests:
        if layout_blob_path(child.digest) not in names:
            return None
        manifest = parse_manifest(staging.read(_verify_member(staging, child), MAX_MANIFEST_BYTES))
        if not isinstance(manifest, Manifest):
            return None
        entries.append(PlannedEntry(child, manifest))
        if not names.issuperset(entries[-1].members):
            return None
        for blob in (manifest.config, *manifest.layers):
            _verify_member(staging, blob)
    return PlannedIndex(replace(descriptor, annotations={}), entries)


def _find_first_image(index: PlannedIndex | None) -> tuple[Descriptor, Manifest] | None:
    """Return the first image of an index, as a fallback if no image matches this host."""
    entries = index.entries if index else ()
    return next(((entry.descriptor, entry.manifest) for entry in entries if entry.is_image), None)


def _read_reference_annotations(descriptor: Descriptor) -> list[str]:
    name = descriptor.annotations.get("io.containerd.image.name", "")
    if not name:
        name = descriptor.annotations.get("org.opencontainers.image.ref.name", "")
        if ":" not in name and "/" not in name:
            return []
    return [str(check_not_ambiguous(parse_normalized(name)).with_default_tag())]


def _verify_member(staging: StagedArchive, descriptor: Descriptor) -> str:
    """Verify the digest and the size of a member, and return its name."""
    name = layout_blob_path(descriptor.digest)
    if staging.digest(name) != descriptor.digest or staging.size(name) != descriptor.size:
        raise InvalidArgument(f"{name} in the archive does not have the digest or size it claims")
    return name
