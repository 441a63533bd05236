"""Resolve a reference to the image for a platform."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from msgspec.structs import replace

from engine.images.core.index_document import attested_digest
from engine.images.core.platform import best_match, format_platform, matches_platform
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from skep.api.errors import NotFound
from skep.registry.core.digest import is_canonical
from skep.registry.core.manifest import Descriptor, OciPlatform


def choose_image(env: ImagesEnv, ref: str, *platforms: OciPlatform) -> ImageRecord:
    """Resolve a reference to an image, choosing the first matching platform if it is an index.

    Without platforms, return the image that the reference points to directly.
    Errors:  NoSuchImage; NotFound if no image matches any of the platforms.
    """
    image = env.store.resolve(ref)
    index = env.store.find_index(ref) if platforms else None
    entries = match_entries(index, platforms) if index else []
    if entries and (match := env.store.find(entries[0].image)):
        return match
    check_platform(image, ref, *platforms)
    return image


def match_entries(index: IndexRecord, platforms: Sequence[OciPlatform]) -> list[IndexEntry]:
    """Return the index entries that best match the platforms, in the platforms' order."""
    entries_by_digest = {entry.descriptor.digest: entry for entry in index.entries if entry.image}
    descriptors = [entry.descriptor for entry in entries_by_digest.values()]
    matches = [best_match(descriptors, platform) for platform in platforms]
    return [
        entries_by_digest[digest]
        for digest in dict.fromkeys(descriptor.digest for descriptor in matches if descriptor)
    ]


def choose_default_image(env: ImagesEnv, entries: Sequence[IndexEntry]) -> str:
    """Return the id of the image for this host's platform, or else of the first image."""
    images = [entry for entry in entries if entry.image]
    native = best_match([entry.descriptor for entry in images], env.platform)
    return next((entry for entry in images if entry.descriptor is native), images[0]).image


def select_entries(index: IndexRecord, image_ids: Collection[str]) -> list[IndexEntry]:
    """Return the entries that a new index needs for the given images and their attestations."""
    digests = {entry.descriptor.digest for entry in index.entries if entry.image in image_ids}
    return [
        replace(entry, original=None)
        for entry in index.entries
        if digests & {entry.descriptor.digest, attested_digest(entry.descriptor)}
    ]


def with_index_blobs(image: ImageRecord, index: IndexRecord | None) -> ImageRecord:
    """Return an image with the manifest and the layer blobs that an index lists for it."""
    entry = index.find_entry(image.id) if index else None
    if entry is None:
        return image
    return replace(image, manifest_digest=entry.descriptor.digest, layer_digests=entry.layers)


def resolve_index(env: ImagesEnv, ref: str) -> IndexRecord | None:
    """Return the index that `ref` points to, if any. Errors: NoSuchImage.

    If `ref` is an image id, the index is looked up through the image's references.
    """
    image, index = env.store.resolve(ref), env.store.find_index(ref)
    if index is None and is_id_or_digest(image, ref):
        return env.store.catalog.find_image_index(image.id)
    return index


def describe_manifest(image: ImageRecord, index: IndexRecord | None) -> Descriptor | None:
    """Return the descriptor of an image's manifest with its platform, as an index lists it."""
    entry = index.find_entry(image.id) if index else None
    descriptor = entry.listed if entry else image.descriptor
    return descriptor and replace(descriptor, platform=descriptor.platform or image.platform)


def is_id_or_digest(image: ImageRecord, ref: str) -> bool:
    """Return whether `ref`, which resolved to `image`, is an id or a digest rather than a name."""
    hex_id = ref.removeprefix("sha256:")
    return image.id.removeprefix("sha256:").startswith(hex_id) or is_canonical(f"sha256:{hex_id}")


def check_platform(image: ImageRecord, ref: str, *platforms: OciPlatform) -> None:
    """Reject an image that matches none of the requested platforms. Errors: NotFound."""
    if platforms and not any(matches_platform(image.platform, platform) for platform in platforms):
        requested = ", ".join(map(format_platform, platforms))
        actual = format_platform(image.platform)
        raise NotFound(
            f"image with reference {ref} was found but its platform ({actual}) does "
            f"not match the specified platform ({requested})"
        )
