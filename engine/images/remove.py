"""Remove images: by name or id, or all unused ones (`docker image prune`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec.structs import replace

from engine.images.core.image_filters import (
    check_keys,
    parse_created_ns,
    parse_dangling_filter,
    parse_until_filter,
)
from engine.images.core.image_removal import DependentContainer, plan_removal
from engine.images.core.index_document import attested_digest
from engine.images.core.platform import format_platform, normalize_platform
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.record import ImageRecord, IndexRecord
from engine.images.release import release
from engine.images.select_platform import (
    check_platform,
    choose_default_image,
    is_id_or_digest,
    resolve_index,
)
from skep.api.errors import Conflict, NotFound
from skep.api.filters import passes_label_filters
from skep.api.ids import short_id
from skep.api.references import Reference, parse_normalized
from skep.api.types.distribution.cluster_images import is_retention_tag
from skep.api.types.images import ImageDeleteItem, ImagesPruneReport
from skep.registry.core.manifest import OciPlatform

_PRUNE_FILTERS = {"dangling", "until", "label", "label!"}


async def remove(
    env: ImagesEnv, ref: str, *, force: bool = False, platforms: Sequence[OciPlatform] = ()
) -> list[ImageDeleteItem]:
    """Untag an image, and delete it and its unshared layers if that was its last reference.

    If `platforms` selects part of an index, only those platforms are removed. Removing an index's
    reference also deletes the index, and any of its images that have no other reference.
    Errors:  NoSuchImage, NotFound (platform mismatch), Conflict (in use, or multiple tags).
    """
    image = env.store.resolve(ref)
    index = resolve_index(env, ref) if platforms else None
    if index is None:
        check_platform(image, ref, *platforms)
    elif (selected := _select_platforms(env, index, ref, platforms)) != {*index.images}:
        return await _remove_platforms(env, ref, image, selected, force=force)
    by_id = is_id_or_digest(image, ref)
    if by_id:
        _check_not_in_index(env, image)
    names = [parse_normalized(reference) for reference in env.store.references(image.id)]
    affected_ids = {image.id, *_find_orphaned_images(env, map(str, names))}
    requested = [] if by_id else _resolve_stored_references(env, ref, image)
    plan = plan_removal(
        ref,
        image.id,
        [name for name in names if name not in requested[1:]],
        [
            DependentContainer(container.container_id, container.running)
            for container in env.container_image_refs()
            if container.image_id in affected_ids
        ],
        force=force,
        by_id=by_id,
        requested_reference=requested[0] if requested else None,
    )
    plan = replace(plan, untag=[*plan.untag, *requested[1:]])
    if not force:
        _check_not_kept(env, ref, image, plan.untag)
    items = [ImageDeleteItem(Untagged=name.familiar) for name in plan.untag]
    if not plan.delete or env.store.indexes.find_index_references(image.id):
        untagged = [str(name) for name in plan.untag]
        orphans = _find_orphaned_images(env, untagged)
        await env.store.untag(untagged)
        for _ in plan.untag:
            publish_event(env, "untag", image)
        return items + await _delete_orphans(env, orphans)
    return items + await delete_image(env, image, len(plan.untag))


def _check_not_kept(
    env: ImagesEnv, ref: str, image: ImageRecord, names: Iterable[Reference]
) -> None:
    """Reject the removal of the retention tag of an image that the swarm needs."""
    if image.id in env.store.kept and any(is_retention_tag(name.tag) for name in names):
        raise Conflict(
            f"conflict: unable to remove {ref} (must be forced) - the image is in no registry, "
            "and this node keeps it for a service or its rollback"
        )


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


def _select_platforms(
    env: ImagesEnv, index: IndexRecord, ref: str, platforms: Sequence[OciPlatform]
) -> set[str]:
    """Return the ids of the images whose platform is an exact match. Errors: NotFound."""
    requested = [format_platform(normalize_platform(platform)) for platform in platforms]
    selected = {
        image.id
        for entry in index.entries
        if (image := env.store.find(entry.image))
        and format_platform(normalize_platform(entry.listed.platform or image.platform))
        in requested
    }
    if not selected:
        raise NotFound(
            f"image with reference {ref} was found but does not match the specified platform "
            f"({', '.join(requested)})"
        )
    return selected


async def _remove_platforms(
    env: ImagesEnv, ref: str, image: ImageRecord, image_ids: set[str], *, force: bool
) -> list[ImageDeleteItem]:
    """Remove `image_ids` from the index of each reference to `image`. Errors: Conflict."""
    indexes = {
        name: _without_images(env, index, image_ids)
        for name in env.store.references(image.id)
        if (index := env.store.indexes.get(name))
        and image_ids & {*index.images}
        and {*index.images} - image_ids
    }
    conflict = f"conflict: unable to remove a platform of {ref} (must be forced)"
    if not force and sum("@" not in name for name in indexes) > 1:
        raise Conflict(f"{conflict} - its other tags would lose the platform too")
    for use in env.container_image_refs():
        if not force and use.image_id in image_ids:
            raise Conflict(f"{conflict} - container {short_id(use.container_id)} is using it")
    manifests = {
        entry.listed.digest
        for name in indexes
        if (index := env.store.indexes.get(name))
        for entry in index.entries
        if entry.image in image_ids
    }
    await env.store.replace_indexes(indexes)
    orphans = [
        image_id
        for image_id in sorted(image_ids)
        if not env.store.indexes.find_index_references(image_id)
        and not env.store.catalog.has_own_name(image_id, indexes)
    ]
    deleted = [ImageDeleteItem(Deleted=digest) for digest in sorted(manifests)]
    return deleted + await _delete_orphans(env, orphans)


def _without_images(env: ImagesEnv, index: IndexRecord, image_ids: Collection[str]) -> IndexRecord:
    """Drop images and their attestations. The index document and digest stay the same."""
    digests = {entry.listed.digest for entry in index.entries if entry.image in image_ids}
    entries = [
        entry
        for entry in index.entries
        if entry.image not in image_ids
        and (entry.image or attested_digest(entry.listed) not in digests)
    ]
    default = choose_default_image(env, entries) if index.image in image_ids else index.image
    return replace(index, image=default, entries=entries, is_partial=True)


def _check_not_in_index(env: ImagesEnv, image: ImageRecord) -> None:
    """Reject the removal of an image that a tagged index lists. Errors: Conflict."""
    if index_names := env.store.indexes.find_index_references(image.id):
        name = parse_normalized(min(index_names)).familiar
        raise Conflict(
            f"conflict: unable to delete {short_id(image.id)} (cannot be forced) - image is "
            f"part of the multi-platform image {name}: remove that reference instead, "
            "or one of its platforms with --platform"
        )


def _find_orphaned_images(env: ImagesEnv, names: Iterable[str]) -> list[str]:
    """Return the images that have no reference left once these names are removed."""
    names = list(names)
    candidates = env.store.indexes.find_images_only_listed_by(names)
    return [
        image_id for image_id in candidates if not env.store.catalog.has_own_name(image_id, names)
    ]


async def _delete_orphans(env: ImagesEnv, image_ids: Sequence[str]) -> list[ImageDeleteItem]:
    """Delete images that no index lists any longer, unless they are in use."""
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


def _resolve_stored_references(env: ImagesEnv, ref: str, image: ImageRecord) -> list[Reference]:
    """Resolve `ref` to stored references; a locally computed digest resolves to its tags."""
    reference = parse_normalized(ref)
    names = env.store.catalog.find_references(reference)
    matching = [
        parse_normalized(name) for name in names if env.store.get_image_id(name) == image.id
    ]
    return matching or [reference.with_default_tag()]


async def prune(env: ImagesEnv, filters: Mapping[str, Collection[str]]) -> ImagesPruneReport:
    """Delete unused dangling images, or all unused images if the `dangling=false` filter is set.

    Errors:  InvalidArgument for an unknown filter.
    """
    check_keys(filters, _PRUNE_FILTERS)
    until_ns = parse_until_filter(filters, env.clock.now_ns())
    prune_all = parse_dangling_filter(filters) is False
    used_image_ids = _find_used_image_ids(env)
    deleted: list[ImageDeleteItem] = []
    reclaimed_bytes = 0
    for image in _iter_top_level_images(env):
        names = [parse_normalized(reference) for reference in env.store.references(image.id)]
        is_dangling = not any(name.tag for name in names)
        if (
            image.id in used_image_ids
            or image.id in env.store.kept
            or env.store.is_held(image.id)
            or not (is_dangling or prune_all)
        ):
            continue
        is_too_new = until_ns is not None and parse_created_ns(image.created) >= until_ns
        if is_too_new or not passes_label_filters(image.config.Labels or {}, filters):
            continue
        sizes = {layer.chain_id: layer.size for layer in env.store.layer_records()}
        items = [ImageDeleteItem(Untagged=name.familiar) for name in names]
        items += await delete_image(env, image, len(names))
        reclaimed_bytes += sum(sizes.get(item.Deleted, 0) for item in items)
        deleted += items
    await release(env, [], [])  # garbage-collect the blobs of removed indexes
    env.events.publish("image", "prune", "", {"reclaimed": str(reclaimed_bytes)}, env.event_owner)
    return ImagesPruneReport(deleted or None, reclaimed_bytes)


def _iter_top_level_images(env: ImagesEnv) -> Iterator[ImageRecord]:
    """Yield the images that are not secondary platforms of a multi-platform index.

    Skipped images are checked again, because the caller may delete their index in the meantime.
    """
    pending = env.store.all()
    while True:
        index_members = []
        for image in pending:
            if env.store.indexes.find_index_references(image.id):
                index_members.append(image)
            elif env.store.find(image.id):
                yield image
        if len(index_members) == len(pending):
            return
        pending = index_members


def _find_used_image_ids(env: ImagesEnv) -> set[str]:
    """Return the images that containers use, plus the default images of their indexes."""
    used = {ref.image_id for ref in env.container_image_refs()}
    indexes = env.store.indexes.all().values()
    return used | {index.image for index in indexes if not used.isdisjoint(index.images)}
