"""Show the steps that created an image."""

from __future__ import annotations

from api.references import parse_normalized
from api.types.images import ImageHistoryItem
from engine.core.images.image_config import History, read_config
from engine.core.images.image_filters import ImageFacts
from engine.core.images.manifest import OciPlatform
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.select_platform import choose_image

_MISSING = "<missing>"
_SECOND_NS = 1_000_000_000


def history(
    env: ImagesEnv, ref: str, platform: OciPlatform | None = None
) -> list[ImageHistoryItem]:
    """Return the history entries, newest first; only the newest has an id.

    Errors:  NoSuchImage; NotFound when it is for another platform than requested.
    """
    image = choose_image(env, ref, *filter(None, [platform]))
    config = read_config(env.blobs.read(image.id))
    sizes = iter([_layer_size(env, chain) for chain in image.chain_ids])
    rows = [_row(step, next(sizes, 0)) if not step.empty_layer else _row(step, 0)
            for step in config.history]  # fmt: skip
    rows += [_row(History(created=config.created), size) for size in sizes]
    rows.reverse()
    if not rows:
        rows = [_row(History(created=config.created), 0)]
    return [_with_id_and_tags(env, image, rows[0]), *rows[1:]]


def _row(step: History, size: int) -> ImageHistoryItem:
    return ImageHistoryItem(
        Comment=step.comment,
        Created=ImageFacts(step.created, {}).created_ns // _SECOND_NS,
        CreatedBy=step.created_by,
        Id=_MISSING,
        Size=size,
        Tags=None,
    )


def _with_id_and_tags(
    env: ImagesEnv, image: ImageRecord, row: ImageHistoryItem
) -> ImageHistoryItem:
    names = [parse_normalized(reference) for reference in env.store.references(image.id)]
    tags = [name.familiar for name in names if name.tag]
    return ImageHistoryItem(
        Comment=row.Comment, Created=row.Created, CreatedBy=row.CreatedBy, Size=row.Size,
        Id=image.id, Tags=tags or None,
    )  # fmt: skip


def _layer_size(env: ImagesEnv, chain: str) -> int:
    layer = env.store.layer(chain)
    return layer.size if layer else 0
