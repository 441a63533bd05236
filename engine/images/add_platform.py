"""Keep a tag's existing platform images when a pull or load adds another platform."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from engine.images.core.platform import normalize_platform
from engine.images.create_index import store_image_entry, store_index
from engine.images.env import ImagesEnv
from engine.images.manifests import read_index, read_stored_manifest
from engine.images.record import ImageRecord, IndexEntry, IndexRecord
from engine.images.select_platform import choose_default_image, select_entries
from skep.registry.core.manifest import Descriptor


def merge_index(
    env: ImagesEnv,
    descriptor: Descriptor,
    new_entries: Sequence[IndexEntry],
    names: Sequence[str],
    holds: ExitStack,
) -> IndexRecord:
    """Build an index record from `new_entries` and the entries already stored under `names`.

    An entry is kept only if the index lists its digest, so unrelated images are never added. The
    index's blobs are protected from garbage collection until `holds` is closed.
    """
    old_entries = [entry for name in names for entry in list_entries(env, name)]
    entries_by_digest = {entry.listed.digest: entry for entry in (*old_entries, *new_entries)}
    # An index may list the same manifest as both an image and an attestation; prefer the image.
    entries_by_digest |= {
        entry.listed.digest: entry for entry in (*old_entries, *new_entries) if entry.image
    }
    manifests = read_index(env, descriptor).manifests
    entries = [
        replace(entry, original=listed) if entry.original else replace(entry, descriptor=listed)
        for listed in manifests
        if (entry := entries_by_digest.get(listed.digest))
    ]
    index = IndexRecord(
        image=choose_default_image(env, entries),
        descriptor=descriptor,
        entries=entries,
        is_partial=len(entries) < len(manifests) or any(entry.original for entry in entries),
    )
    holds.enter_context(env.store.holding(index.blobs))
    return index


def list_entries(env: ImagesEnv, name: str) -> list[IndexEntry]:
    """Return a reference's index entries, or an entry for its manifest if it has no index."""
    if index := env.store.indexes.get(name):
        return index.entries
    image = env.store.find(env.store.get_image_id(name) or "")
    if image is None or (manifest := read_stored_manifest(env, image)) is None:
        return []
    blobs = [image.manifest_digest, image.config_digest or image.id, *image.layer_digests]
    return [IndexEntry(descriptor=manifest[0], blobs=blobs, image=image.id)]


async def combine_platforms(
    env: ImagesEnv, tag: str, image: ImageRecord, pulled: IndexRecord | None, holds: ExitStack
) -> IndexRecord | None:
    """Store a new index that combines a pulled image with the tag's images for other platforms.

    Returns None if `pulled`, the index that came from the registry, already includes all of those
    images. The new index exists only locally, so a digest reference must not point to it.
    Errors:  NoSpaceLeft, Internal.
    """
    index = env.store.indexes.get(tag)
    image_ids = index.images if index else [env.store.get_image_id(tag) or ""]
    other_images = {
        other.id: other
        for other in map(env.store.find, image_ids)
        if other and normalize_platform(other.platform) != normalize_platform(image.platform)
    }
    if other_images.keys() <= {*(pulled.images if pulled else ())}:
        return None
    entries, images_to_add = [], [*other_images.values(), image]
    if index is not None:
        holds.enter_context(env.store.holding(index.blobs))
        entries, images_to_add = select_entries(index, other_images), [image]
    entries += [
        await store_image_entry(env, record, record.platform, holds) for record in images_to_add
    ]
    entries.sort(key=lambda entry: not entry.image)  # images before attestations
    return await store_index(env, choose_default_image(env, entries), entries, holds)
