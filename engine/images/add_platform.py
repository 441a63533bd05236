"""Tag an image for one platform, and keep the tag's images for other platforms."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import parse_normalized
from engine.core.images.index_document import attested_digest
from engine.core.images.platform import matches_platform, normalize_platform
from engine.images.create_index import store_image_entry, store_index
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry
from engine.images.tag_index import tag_index
from registry.core.manifest import OciPlatform


async def add_platform(env: ImagesEnv, image: ImageRecord, names: Sequence[str]) -> ImageRecord:
    """Tag an image, and keep the tag's existing images for other platforms.

    `names` are normalized references, and the last one is the tag. If that tag already has images
    for other platforms, all `names` are pointed to a new index that lists those images and `image`.
    The repository's digest references then point to the new index too, and are removed together
    with its last tag.

    A scope keeps only the images of the first name, a digest, and moves no other digest: it could
    otherwise make a digest point to an image that it has built.

    Errors:  NoSpaceLeft, Internal.
    """
    name = names[-1 if env.access is None else 0]
    # The lock serializes updates of this tag. `holds` protects the blobs from garbage collection.
    with env.store.named_lock(f"name {name}") as lock, ExitStack() as holds:
        async with lock:
            other_entries = await _list_other_platform_entries(env, image.platform, name, holds)
            if not other_entries:
                image = replace(image, tagged_ns=env.clock.now_ns())
                await env.store.put(image, [], names)
                return image
            new_entry = await store_image_entry(env, image, image.platform, holds)
            # List images before attestations.
            entries = sorted([*other_entries, new_entry], key=lambda entry: not entry.image)
            index = await store_index(env, _select_host_image_id(env, entries), entries, holds)
            references = {
                reference
                for image_id in index.images
                for reference in env.store.references(image_id)
            }
            digest_prefix = f"{parse_normalized(name).name}@"
            repo_digests = [digest for digest in references if digest.startswith(digest_prefix)]
            moved_names = {*names, *repo_digests} if env.access is None else names
            await tag_index(env, index, sorted(moved_names))
            return image


async def _list_other_platform_entries(
    env: ImagesEnv, platform: OciPlatform, name: str, holds: ExitStack
) -> list[IndexEntry]:
    """Return a reference's index entries for other platforms, including their attestations."""
    index, image = env.store.indexes.get(name), env.store.find(env.store.get_image_id(name) or "")
    if index is not None:
        holds.enter_context(env.store.holding(index.blobs))
        entries = index.entries
    else:
        entries = [await store_image_entry(env, image, image.platform, holds)] if image else []
    replaced_digests = {
        entry.descriptor.digest
        for entry in entries
        if entry.image
        and normalize_platform(entry.descriptor.platform or OciPlatform())
        == normalize_platform(platform)
    }
    return [
        entry
        for entry in entries
        if not {entry.descriptor.digest, attested_digest(entry.descriptor)} & replaced_digests
    ]


def _select_host_image_id(env: ImagesEnv, entries: Sequence[IndexEntry]) -> str:
    """Return the id of the image for this host's platform, or else of the first image."""
    images = [entry for entry in entries if entry.image]
    native = (
        entry
        for entry in images
        if matches_platform(entry.descriptor.platform or OciPlatform(), env.platform)
    )
    return next(native, images[0]).image
