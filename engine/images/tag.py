"""Tag an image or an index."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from msgspec.structs import replace

from engine.images.core.image_names import parse_new_tag
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.record import ImageRecord, IndexRecord
from engine.images.release import release
from engine.images.remove import delete_image
from skep.api.errors import Conflict


async def tag(env: ImagesEnv, ref: str, repository: str, tag_name: str) -> None:
    """Point `repository:tag_name` to the image of `ref`, replacing its previous target.

    Errors:  NoSuchImage, InvalidArgument.
    """
    image = env.store.resolve(ref)
    target = parse_new_tag(repository, tag_name)
    env.check_names([target])
    tagged = replace(image, tagged_ns=env.clock.now_ns())
    await env.store.tag(str(target), tagged, env.store.find_index(ref))
    publish_event(env, "tag", image, target.familiar)


@asynccontextmanager
async def rollback_on_failure(env: ImagesEnv, digests: Sequence[str] = ()) -> AsyncIterator[None]:
    """Delete the images created in the block if it fails, and protect `digests` while it runs.

    The blobs are held, which protects them from garbage collection. An image's id is its config
    digest, so holding that blob also protects the image from `prune`.
    """
    existing_ids = {image.id for image in env.store.all()}
    env.store.indexes.gc_candidates.update(digests)
    try:
        with env.store.holding(digests):
            yield
    except BaseException:
        for image in env.store.all():
            index_references = env.store.indexes.find_index_references(image.id)
            is_named = env.store.references(image.id) or index_references
            if not (image.id in existing_ids or is_named or env.store.is_held(image.id)):
                await delete_image(env, image, 0)
        await release(env, [], [])
        raise


async def tag_index(env: ImagesEnv, index: IndexRecord, references: Sequence[str]) -> ImageRecord:
    """Point references to an index and to its image for this host's platform; return that image.

    Errors:  Conflict (an image was removed concurrently).
    """
    image = env.store.find(index.image)
    if image is None or not all(map(env.store.find, index.images)):
        raise Conflict("an image of the index was removed before the index was tagged")
    image = replace(image, tagged_ns=env.clock.now_ns())
    await env.store.put(image, [], references, index, is_automatic=env.is_automatic)
    return image
