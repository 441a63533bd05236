"""Remove unused images."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from engine.core.images.image_filters import (
    ImageFilterFields,
    check_keys,
    matches_labels,
    parse_dangling_filter,
    parse_until_filter,
)
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.remove import delete_image
from skep.api.references import parse_normalized
from skep.api.types.images import ImageDeleteItem, ImagesPruneReport

_FILTERS = {"dangling", "until", "label", "label!"}


async def prune(env: ImagesEnv, filters: Mapping[str, Collection[str]]) -> ImagesPruneReport:
    """Delete unused images: only untagged images, or all with dangling=false.

    Errors:  InvalidArgument for an unknown filter.
    """
    check_keys(filters, _FILTERS)
    until_ns = parse_until_filter(filters, env.clock.now_ns())
    prune_all = parse_dangling_filter(filters) is False
    used_image_ids = _find_used_image_ids(env)
    deleted: list[ImageDeleteItem] = []
    reclaimed_bytes = 0
    for image in _iter_unlisted_images(env):
        names = [parse_normalized(reference) for reference in env.store.references(image.id)]
        is_dangling = not any(name.tag for name in names)
        fields = ImageFilterFields(image.created, image.config.Labels or {})
        if (
            image.id in used_image_ids
            or env.store.is_held(image.id)
            or not (is_dangling or prune_all)
        ):
            continue
        is_too_new = until_ns is not None and fields.created_ns >= until_ns
        if is_too_new or not matches_labels(fields, filters):
            continue
        sizes = {layer.chain_id: layer.size for layer in env.store.layer_records()}
        items = [ImageDeleteItem(Untagged=name.familiar) for name in names]
        items += await delete_image(env, image, len(names))
        reclaimed_bytes += sum(sizes.get(item.Deleted, 0) for item in items)
        deleted += items
    await release(env, [], [])  # garbage-collect the blobs of removed indexes
    env.events.publish("image", "prune", "", {"reclaimed": str(reclaimed_bytes)}, env.event_owner)
    return ImagesPruneReport(deleted or None, reclaimed_bytes)


def _iter_unlisted_images(env: ImagesEnv) -> Iterator[ImageRecord]:
    """Yield images that no other image's index lists, rechecking as the caller deletes indexes."""
    pending = env.store.all()
    while True:
        listed = []
        for image in pending:
            if env.store.indexes.find_index_references(image.id):
                listed.append(image)
            elif env.store.find(image.id):
                yield image
        if len(listed) == len(pending):
            return
        pending = listed


def _find_used_image_ids(env: ImagesEnv) -> set[str]:
    """Return the images that containers use, plus the default image of each index listing one."""
    used = {ref.image_id for ref in env.container_image_refs()}
    indexes = env.store.indexes.all().values()
    return used | {index.image for index in indexes if not used.isdisjoint(index.images)}
