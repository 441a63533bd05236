"""Remove an image, or only untag it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from api.errors import Conflict
from api.ids import short_id
from api.references import Reference, parse_normalized
from api.types.images import ImageDeleteItem
from engine.core.images.image_removal import ContainerUse, plan_removal
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.select_platform import check_platform, is_id_or_digest, match_entries
from registry.core.manifest import OciPlatform


async def remove(
    env: ImagesEnv, ref: str, *, force: bool = False, platforms: Sequence[OciPlatform] = ()
) -> list[ImageDeleteItem]:
    """Untag an image, and delete it and its unshared layers if that was its last reference.

    With `platforms`, the image must match one of them. Removing the reference of an index also
    deletes the index, and any of its images that have no other reference.
    Errors:  NoSuchImage, NotFound (platform mismatch), Conflict (in use, or multiple tags).
    """
    image = env.store.resolve(ref)
    if platforms:
        _check_platforms(env, image, ref, platforms)
    by_id = is_id_or_digest(image, ref)
    if by_id:
        _check_not_in_index(env, image)
    names = [parse_normalized(reference) for reference in env.store.references(image.id)]
    affected_ids = {image.id, *_find_orphaned_images(env, map(str, names))}
    plan = plan_removal(
        ref,
        image.id,
        names,
        [
            ContainerUse(container.container_id, container.running)
            for container in env.container_image_refs()
            if container.image_id in affected_ids
        ],
        force=force,
        by_id=by_id,
        requested_reference=None if by_id else _resolve_stored_reference(env, ref),
    )
    items = [ImageDeleteItem(Untagged=name.familiar) for name in plan.untag]
    if not plan.delete or env.store.indexes.find_index_references(image.id):
        untagged = [str(name) for name in plan.untag]
        orphans = _find_orphaned_images(env, untagged)
        await env.store.untag(untagged)
        for _ in plan.untag:
            publish_event(env, "untag", image)
        return items + await _delete_orphans(env, orphans)
    return items + await delete_image(env, image, len(plan.untag))


async def delete_image(
    env: ImagesEnv, image: ImageRecord, untag_count: int
) -> list[ImageDeleteItem]:
    """Delete an image with all its references, layers and blobs; return the deleted items.

    Images that were kept only by the indexes of those references are deleted too. `untag_count` is
    the number of `untag` events to publish.
    """
    orphans = _find_orphaned_images(env, env.store.references(image.id))
    layers = image.chain_ids[::-1]
    unused_chains = [chain for chain in layers if not _is_layer_shared(env, image, chain)]
    await env.store.drop(image.id, unused_chains)
    for _ in range(untag_count):
        publish_event(env, "untag", image)
    publish_event(env, "delete", image)
    deleted_layers = await release(env, image.blobs, unused_chains)
    deleted = [ImageDeleteItem(Deleted=digest) for digest in (image.id, *deleted_layers)]
    return deleted + await _delete_orphans(env, orphans)


def _check_platforms(
    env: ImagesEnv, image: ImageRecord, ref: str, platforms: Sequence[OciPlatform]
) -> None:
    """Reject a removal that matches none of the platforms, or only part of an index.

    Errors:  NotFound, Conflict.
    """
    index = env.store.find_index(ref)
    selected = {entry.image for entry in match_entries(index, platforms)} if index else set()
    if not index or not selected:
        check_platform(image, ref, *platforms)
    elif selected != {*index.images}:
        raise Conflict(
            f"conflict: {ref} is a multi-platform image, and can only be removed as a whole: "
            "omit the platform, or specify all of its platforms"
        )


def _check_not_in_index(env: ImagesEnv, image: ImageRecord) -> None:
    """Reject the removal of an image that a tagged index lists. Errors: Conflict."""
    if index_names := env.store.indexes.find_index_references(image.id):
        name = parse_normalized(min(index_names)).familiar
        raise Conflict(
            f"conflict: unable to delete {short_id(image.id)} (cannot be forced) - image is "
            f"part of the multi-platform image {name}: remove that reference instead"
        )


def _find_orphaned_images(env: ImagesEnv, names: Iterable[str]) -> list[str]:
    """Return the images that have no reference left once these names are removed."""
    candidates = env.store.indexes.find_images_only_listed_by(names)
    return [image_id for image_id in candidates if not env.store.references(image_id)]


async def _delete_orphans(env: ImagesEnv, image_ids: Sequence[str]) -> list[ImageDeleteItem]:
    """Delete images that lost their index, unless they are in use."""
    items: list[ImageDeleteItem] = []
    for image_id in image_ids:
        image = env.store.find(image_id)
        is_used = any(container.image_id == image_id for container in env.container_image_refs())
        if image is not None and not is_used and not env.store.is_held(image_id):
            items += await delete_image(env, image, 0)
    return items


def _is_layer_shared(env: ImagesEnv, image: ImageRecord, chain: str) -> bool:
    if env.store.is_held(chain):
        return True
    return any(chain in other.chain_ids for other in env.store.all() if other.id != image.id)


def _resolve_stored_reference(env: ImagesEnv, ref: str) -> Reference:
    """Return the stored form of a reference; a digest takes precedence over a tag."""
    reference = parse_normalized(ref)
    if reference.digest and env.store.get_image_id(f"{reference.name}@{reference.digest}"):
        return reference.bare().with_digest(reference.digest)
    return reference.with_default_tag()
