"""Return the history of an image (`docker history`)."""

from __future__ import annotations

from engine.core.images.image_config import History, parse_image_config
from engine.core.images.image_filters import ImageFilterFields
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.select_platform import choose_image
from skep.api.references import parse_normalized
from skep.api.types.images import ImageHistoryItem
from skep.process.times import SECOND_NS
from skep.registry.core.manifest import OciPlatform

_MISSING_ID = "<missing>"


def list_history(
    env: ImagesEnv, ref: str, platform: OciPlatform | None = None
) -> list[ImageHistoryItem]:
    """Return the history entries, newest first; only the newest has an id.

    Errors:  NoSuchImage; NotFound if the image does not match the requested platform.
    """
    image = choose_image(env, ref, *filter(None, [platform]))
    config = parse_image_config(env.blobs.read(image.id))
    sizes = iter([env.store.get_layer_size(chain) for chain in image.chain_ids])
    items = [
        _to_history_item(step, 0 if step.empty_layer else next(sizes, 0)) for step in config.history
    ]
    # Layers that the history does not mention get an entry too.
    items += [_to_history_item(History(created=config.created), size) for size in sizes]
    items.reverse()
    if not items:
        items = [_to_history_item(History(created=config.created), 0)]
    return [_with_id_and_tags(env, image, items[0]), *items[1:]]


def _to_history_item(step: History, size: int) -> ImageHistoryItem:
    return ImageHistoryItem(
        Comment=step.comment,
        Created=ImageFilterFields(step.created, {}).created_ns // SECOND_NS,
        CreatedBy=step.created_by,
        Id=_MISSING_ID,
        Size=size,
        Tags=None,
    )


def _with_id_and_tags(
    env: ImagesEnv, image: ImageRecord, item: ImageHistoryItem
) -> ImageHistoryItem:
    names = [parse_normalized(reference) for reference in env.store.references(image.id)]
    tags = [name.familiar for name in names if name.tag]
    return ImageHistoryItem(
        Comment=item.Comment, Created=item.Created, CreatedBy=item.CreatedBy, Size=item.Size,
        Id=image.id, Tags=tags or None,
    )  # fmt: skip
