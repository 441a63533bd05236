"""Let a name mean an image for one more platform."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import parse_normalized
from engine.core.images.index_document import attested
from engine.core.images.manifest import Platform
from engine.core.images.platform import fits, normalized
from engine.images.create_index import image_entry, index_of_entries
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord, IndexEntry
from engine.images.tag_index import name_index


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
            own = await image_entry(env, image, image.platform, held)
            entries = sorted([*others, own], key=lambda each: not each.image)
            index = await index_of_entries(env, _own(env, entries), entries, held)
            digests = {each for listed in index.images for each in env.store.references(listed)}
            repository = f"{parse_normalized(name).name}@"
            same = [each for each in digests if each.startswith(repository)]
            await name_index(env, index, sorted({*names, *same}))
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
        entries = [await image_entry(env, image, image.platform, held)] if image else []
    replaced = {
        each.descriptor.digest
        for each in entries
        if each.image and normalized(each.descriptor.platform or Platform()) == normalized(platform)
    }
    return [
        each
        for each in entries
        if not {each.descriptor.digest, attested(each.descriptor)} & replaced
    ]


def _own(env: ImagesEnv, entries: Sequence[IndexEntry]) -> str:
    """Return the image that this machine runs; the first if it runs none."""
    images = [each for each in entries if each.image]
    own = (each for each in images if fits(each.descriptor.platform or Platform(), env.platform))
    return next(own, images[0]).image
