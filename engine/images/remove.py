"""Remove an image, or only a name of it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from api.errors import Conflict
from api.ids import short_id
from api.references import Reference, parse_normalized
from api.types.images import ImageDeleteItem
from engine.core.images.image_removal import ContainerUse, plan_removal
from engine.core.images.manifest import Platform
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.select_platform import check_platform, entries_for, is_id


async def remove(
    env: ImagesEnv, ref: str, *, force: bool = False, platforms: Sequence[Platform] = ()
) -> list[ImageDeleteItem]:
    """Remove a name of an image, and delete the image and its layers when it was the last use.

    With `platforms` only an image for one of them is removed. An index goes with its name, and with
    it the images that nothing else names.
    Errors:  NoSuchImage, NotFound (another platform), Conflict (in use, several names).
    """
    image = env.store.resolve(ref)
    if platforms:
        _check_platforms(env, image, ref, platforms)
    by_id = is_id(image, ref)
    if by_id:
        _check_listed(env, image)
    names = [parse_normalized(reference) for reference in env.store.references(image.id)]
    removed = {image.id, *_companions(env, map(str, names))}
    plan = plan_removal(
        ref,
        image.id,
        names,
        [
            ContainerUse(use.container_id, use.running)
            for use in env.uses()
            if use.image_id in removed
        ],
        force=force,
        by_id=by_id,
        named=None if by_id else _named(env, ref),
    )
    done = [ImageDeleteItem(Untagged=name.familiar) for name in plan.untag]
    if not plan.delete or env.store.indexes.listing(image.id):
        untagged = [str(name) for name in plan.untag]
        companions = _companions(env, untagged)
        await env.store.untag(untagged)
        for _ in plan.untag:
            publish_event(env, "untag", image)
        return done + await _delete_companions(env, companions)
    return done + await delete_image(env, image, len(plan.untag))


async def delete_image(env: ImagesEnv, image: ImageRecord, names: int) -> list[ImageDeleteItem]:
    """Delete an image with all its names, layers and blobs; return what was deleted.

    Images that only indexes of these names list go with it.
    """
    companions = _companions(env, env.store.references(image.id))
    layers = image.chain_ids[::-1]
    unused = [chain for chain in layers if not _elsewhere(env, image, chain)]
    await env.store.drop(image.id, unused)
    for _ in range(names):
        publish_event(env, "untag", image)
    publish_event(env, "delete", image)
    gone = await release(env, image.blobs, unused)
    deleted = [ImageDeleteItem(Deleted=digest) for digest in (image.id, *gone)]
    return deleted + await _delete_companions(env, companions)


def _check_platforms(
    env: ImagesEnv, image: ImageRecord, ref: str, platforms: Sequence[Platform]
) -> None:
    """Refuse a removal that is for none of the platforms, or not for all of an index.

    Errors:  NotFound, Conflict.
    """
    index = env.store.index_of(ref)
    chosen = {entry.image for entry in entries_for(index, platforms)} if index else set()
    if not index or not chosen:
        check_platform(image, ref, *platforms)
    elif chosen != {*index.images}:
        raise Conflict(
            f"conflict: {ref} names images for several platforms, which are removed together: "
            "leave the platform out, or name all of them"
        )


def _check_listed(env: ImagesEnv, image: ImageRecord) -> None:
    """Refuse to take an image out of an index that has a name. Errors: Conflict."""
    if listing := env.store.indexes.listing(image.id):
        name = parse_normalized(min(listing)).familiar
        raise Conflict(
            f"conflict: unable to delete {short_id(image.id)} (cannot be forced) - image is one of "
            f"those for several platforms that {name} names: remove that name"
        )


def _companions(env: ImagesEnv, names: Iterable[str]) -> list[str]:
    """Return the images that nothing names any more once these names are gone."""
    listed = env.store.indexes.listed_only_by(names)
    return [image_id for image_id in listed if not env.store.references(image_id)]


async def _delete_companions(env: ImagesEnv, image_ids: Sequence[str]) -> list[ImageDeleteItem]:
    """Delete images that lost their index, but those of containers."""
    done: list[ImageDeleteItem] = []
    for image_id in image_ids:
        image = env.store.find(image_id)
        is_used = any(use.image_id == image_id for use in env.uses())
        if image is not None and not is_used and not env.store.is_held(image_id):
            done += await delete_image(env, image, 0)
    return done


def _elsewhere(env: ImagesEnv, image: ImageRecord, chain: str) -> bool:
    if env.store.is_held(chain):
        return True
    return any(chain in other.chain_ids for other in env.store.all() if other.id != image.id)


def _named(env: ImagesEnv, ref: str) -> Reference:
    """Return the stored reference of a name; if it has a tag and a digest, the digest counts."""
    reference = parse_normalized(ref)
    if reference.digest and env.store.target(f"{reference.name}@{reference.digest}"):
        return reference.bare().with_digest(reference.digest)
    return reference.with_default_tag()
