"""Plan what to load of an image archive: Docker's manifest.json, or an OCI layout's index.json."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache

import msgspec
from msgspec.structs import replace

from api.errors import InvalidArgument
from api.go_json import Clean, go_cleaner
from api.references import InvalidReference, parse_normalized
from api.types.images import LoadManifestItem
from engine.core.images.digest import blob_member
from engine.core.images.image_names import check_new
from engine.core.images.index_document import REFERENCE_TYPE
from engine.core.images.manifest import (
    MAX_MANIFEST_BYTES,
    Descriptor,
    ImageIndex,
    Manifest,
    Platform,
    read_manifest,
)
from engine.core.images.media_types import INDEXES, is_config
from engine.core.images.platform import best_match
from engine.ports.storage import StagedArchive


@dataclass(frozen=True, slots=True)
class PlannedEntry:
    """A manifest that an index in the archive lists; all that it needs is there."""

    descriptor: Descriptor
    manifest: Manifest

    @property
    def is_image(self) -> bool:
        """Return whether it is an image that can run here, maybe for another processor."""
        platform = self.descriptor.platform
        return (
            REFERENCE_TYPE not in self.descriptor.annotations
            and is_config(self.manifest.config.mediaType)
            and (platform is None or platform.os in {"", "linux"})
        )

    @property
    def members(self) -> list[str]:
        """The names of its members: its document, its configuration, its layers."""
        return [
            blob_member(blob.digest)
            for blob in (self.descriptor, self.manifest.config, *self.manifest.layers)
        ]


@dataclass(frozen=True, slots=True)
class PlannedIndex:
    """An index in the archive, with all that it lists."""

    descriptor: Descriptor
    entries: Sequence[PlannedEntry]


@dataclass(frozen=True, slots=True)
class Planned:
    """An image in the archive: names of its members, and its full references.

    `index` lists it with others, and has the same references.
    """

    config: str
    layers: Sequence[str]
    references: Sequence[str]
    manifest: str = ""
    index: PlannedIndex | None = None


class _ForeignManifest(InvalidArgument):
    """The manifest.json does not have Docker's format."""


def plan_archive(
    staging: StagedArchive, machine: Platform, asked: Platform | None = None
) -> list[Planned]:
    """Return the images to load, of an index the one for a platform.

    Unless a platform is asked for, all others of an index come with it, if they are there.
    Errors:  InvalidArgument.
    """
    names = staging.names()
    if "manifest.json" in names and not _has_index(staging):
        try:
            return _plan_docker(staging)
        except _ForeignManifest:
            if "index.json" not in names:
                raise
    if "index.json" in names:
        return _plan_oci(staging, machine, asked)
    if "repositories" in names:
        raise InvalidArgument(
            "this archive has no manifest.json: the format of Docker before 1.10 is not supported"
        )
    raise InvalidArgument("invalid archive: does not contain a manifest.json or an index.json")


@cache
def _cleaner() -> Clean:
    return go_cleaner(list[LoadManifestItem])


def _plan_docker(staging: StagedArchive) -> list[Planned]:
    document = staging.read("manifest.json", MAX_MANIFEST_BYTES)
    try:
        items = msgspec.convert(_cleaner()(msgspec.json.decode(document)), list[LoadManifestItem])
    except (msgspec.MsgspecError, RecursionError) as error:
        raise _ForeignManifest(f"invalid manifest.json: {error}") from error
    planned = []
    for item in items:
        references = []
        for text in item.RepoTags or []:
            reference = parse_normalized(text)
            if not reference.tag or reference.digest:
                raise InvalidReference(f'invalid tag "{text}"')
            references.append(str(check_new(reference)))
        planned.append(Planned(item.Config, item.Layers, references))
    return planned


def _has_index(staging: StagedArchive) -> bool:
    """Return whether an OCI layout names an index, which a manifest.json cannot tell of.

    Errors:  InvalidArgument when the index or a part of it is damaged.
    """
    if "index.json" not in staging.names():
        return False
    try:
        layout = read_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
    except InvalidArgument:
        return False  # what matters is in the manifest.json
    listed = layout.manifests if isinstance(layout, ImageIndex) else []
    return any(
        _index(staging, descriptor) for descriptor in listed if descriptor.mediaType in INDEXES
    )


def _plan_oci(staging: StagedArchive, machine: Platform, asked: Platform | None) -> list[Planned]:
    index = read_manifest(staging.read("index.json", MAX_MANIFEST_BYTES))
    if not isinstance(index, ImageIndex):
        raise InvalidArgument("invalid archive: index.json is not an image index")
    planned: list[Planned] = []
    for descriptor in index.manifests:
        references = _annotated(descriptor)
        listed = None if asked or not references else _index(staging, descriptor)
        found = _choose(staging, descriptor, asked or machine) or _first(listed)
        if found is None:
            continue
        at, manifest = found
        same = next(
            (p for p in planned if (p.manifest, p.index) == (blob_member(at.digest), listed)), None
        )
        if same is not None:
            planned.remove(same)
            references = [*same.references, *references]
        layers = [_checked(staging, layer) for layer in manifest.layers]
        config = _checked(staging, manifest.config)
        planned.append(Planned(config, layers, references, blob_member(at.digest), listed))
    if not planned:
        raise InvalidArgument("invalid archive: it holds no image for this platform")
    return planned


def _choose(
    staging: StagedArchive, descriptor: Descriptor, platform: Platform
) -> tuple[Descriptor, Manifest] | None:
    """Return the image manifest behind a descriptor; of an index, the one for the platform."""
    if REFERENCE_TYPE in descriptor.annotations:
        return None
    found = read_manifest(staging.read(_checked(staging, descriptor), MAX_MANIFEST_BYTES))
    if isinstance(found, Manifest):
        return descriptor, found
    chosen = best_match(found.manifests, platform)
    if chosen is None or blob_member(chosen.digest) not in staging.names():
        return None
    inner = read_manifest(staging.read(_checked(staging, chosen), MAX_MANIFEST_BYTES))
    if not isinstance(inner, Manifest):
        raise InvalidArgument("an image index inside of an image index is not supported")
    return chosen, inner


def _index(staging: StagedArchive, descriptor: Descriptor) -> PlannedIndex | None:
    """Return an index of which all is there; None for another manifest, or if a part is missing.

    Errors:  InvalidArgument: malformed, or wrong digests.
    """
    names = staging.names()
    if blob_member(descriptor.digest) not in names:
        return None
    index = read_manifest(staging.read(_checked(staging, descriptor), MAX_MANIFEST_BYTES))
    if not isinstance(index, ImageIndex):
        return None
    entries = []
    for child in index.manifests:
        if blob_member(child.digest) not in names:
            return None
        manifest = read_manifest(staging.read(_checked(staging, child), MAX_MANIFEST_BYTES))
        if not isinstance(manifest, Manifest):
            return None
        entries.append(PlannedEntry(child, manifest))
        if not names.issuperset(entries[-1].members):
            return None
        for blob in (manifest.config, *manifest.layers):
            _checked(staging, blob)
    return PlannedIndex(replace(descriptor, annotations={}), entries)


def _first(index: PlannedIndex | None) -> tuple[Descriptor, Manifest] | None:
    """Return the first image of an index that has none for this machine."""
    entries = index.entries if index else ()
    return next(((entry.descriptor, entry.manifest) for entry in entries if entry.is_image), None)


def _annotated(descriptor: Descriptor) -> list[str]:
    name = descriptor.annotations.get("io.containerd.image.name", "")
    if not name:
        name = descriptor.annotations.get("org.opencontainers.image.ref.name", "")
        if ":" not in name and "/" not in name:
            return []
    return [str(check_new(parse_normalized(name)).with_default_tag())]


def _checked(staging: StagedArchive, descriptor: Descriptor) -> str:
    """Verify the digest and the size of a member, and return its name."""
    name = blob_member(descriptor.digest)
    if staging.digest(name) != descriptor.digest or staging.size(name) != descriptor.size:
        raise InvalidArgument(f"{name} in the archive does not have the digest or size it claims")
    return name
