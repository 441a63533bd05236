"""Let a name mean an image for one more platform."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import parse_normalized
from engine.core.images.index_document import attested_digest
from engine.core.images.manifest import Platform
from engine.core.images.platform import matches_platform, normalized
from engine.images.create_index import store_image_entry, store_index
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry
from engine.images.tag_index import tag_index


async def add_platform(env: ImagesEnv, image: ImageRecord, names: Sequence[str]) -> ImageRecord:
    """Give an image its names; one for another platform that the last name has stays beside it.

    Digests of the repository then mean the index as well, and go with its last tag.
    Errors:  NoSpaceLeft, Internal.
    """
    name = names[-1]
    with env.store.chain_lock(f"name {name}") as lock, ExitStack() as held:
        async with lock:
            others = await _others(env, image.platform, name, held)
            if not others:
                image = replace(image, tagged_ns=env.clock.now_ns())
                await env.store.put(image, [], names)
                return image
            own = await store_image_entry(env, image, image.platform, held)
            entries = sorted([*others, own], key=lambda entry: not entry.image)
            index = await store_index(env, _own(env, entries), entries, held)
            digests = {
                reference for listed in index.images for reference in env.store.references(listed)
            }
            repository = f"{parse_normalized(name).name}@"
            same = [digest for digest in digests if digest.startswith(repository)]
            await tag_index(env, index, sorted({*names, *same}))
            return image


async def _others(
    env: ImagesEnv, platform: Platform, name: str, held: ExitStack
) -> list[IndexEntry]:
    """Return what a name has for other platforms, attestations included."""
    index, image = env.store.indexes.of(name), env.store.find(env.store.target(name) or "")
    if index is not None:
        held.enter_context(env.store.holding(index.blobs))
        entries = index.entries
    else:
        entries = [await store_image_entry(env, image, image.platform, held)] if image else []
    replaced = {
        entry.descriptor.digest
        for entry in entries
        if entry.image
        and normalized(entry.descriptor.platform or Platform()) == normalized(platform)
    }
    return [
        entry
        for entry in entries
        if not {entry.descriptor.digest, attested_digest(entry.descriptor)} & replaced
    ]


def _own(env: ImagesEnv, entries: Sequence[IndexEntry]) -> str:
    """Return the image that this machine runs; the first if it runs none."""
    images = [entry for entry in entries if entry.image]
    own = (
        image
        for image in images
        if matches_platform(image.descriptor.platform or Platform(), env.platform)
    )
    return next(own, images[0]).image
