"""Tag an image for one platform, and keep the tag's images for other platforms."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import parse_normalized
from engine.core.images.index_document import attested_digest
from engine.core.images.manifest import OciPlatform
from engine.core.images.platform import matches_platform, normalized
from engine.images.create_index import store_image_entry, store_index
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry
from engine.images.tag_index import tag_index


async def add_platform(env: ImagesEnv, image: ImageRecord, names: Sequence[str]) -> ImageRecord:
    """Tag an image, and keep the tag's existing images for other platforms.

    If the last of `names` already has such images, the names point to a new index that lists them
    and this image. The repository's digest references then point to that index too, and are
    removed with its last tag.

    Errors:  NoSpaceLeft, Internal.
    """
    name = names[-1]
    with env.store.chain_lock(f"name {name}") as lock, ExitStack() as holds:
        async with lock:
            others = await _other_platform_entries(env, image.platform, name, holds)
            if not others:
                image = replace(image, tagged_ns=env.clock.now_ns())
                await env.store.put(image, [], names)
                return image
            new_entry = await store_image_entry(env, image, image.platform, holds)
            entries = sorted([*others, new_entry], key=lambda entry: not entry.image)
            index = await store_index(env, _native_image(env, entries), entries, holds)
            digests = {
                reference
                for image_id in index.images
                for reference in env.store.references(image_id)
            }
            repository = f"{parse_normalized(name).name}@"
            repo_digests = [digest for digest in digests if digest.startswith(repository)]
            await tag_index(env, index, sorted({*names, *repo_digests}))
            return image


async def _other_platform_entries(
    env: ImagesEnv, platform: OciPlatform, name: str, holds: ExitStack
) -> list[IndexEntry]:
    """Return a reference's index entries for other platforms, including their attestations."""
    index, image = env.store.indexes.get(name), env.store.find(env.store.target(name) or "")
    if index is not None:
        holds.enter_context(env.store.holding(index.blobs))
        entries = index.entries
    else:
        entries = [await store_image_entry(env, image, image.platform, holds)] if image else []
    replaced = {
        entry.descriptor.digest
        for entry in entries
        if entry.image
        and normalized(entry.descriptor.platform or OciPlatform()) == normalized(platform)
    }
    return [
        entry
        for entry in entries
        if not {entry.descriptor.digest, attested_digest(entry.descriptor)} & replaced
    ]


def _native_image(env: ImagesEnv, entries: Sequence[IndexEntry]) -> str:
    """Return the id of the image for this host's platform, or else of the first image."""
    images = [entry for entry in entries if entry.image]
    native = (
        entry
        for entry in images
        if matches_platform(entry.descriptor.platform or OciPlatform(), env.platform)
    )
    return next(native, images[0]).image
