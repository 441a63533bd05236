"""The configuration blob of a built image: its layers, and when each step was made."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from engine.core.images.image_config import ConfigRootFS, History, ImageConfigFile
from engine.core.timestamps import parse_timestamp


def finished(
    config: ImageConfigFile,
    diff_ids: Sequence[str],
    made: Sequence[str],
    epoch: str = "",
) -> ImageConfigFile:
    """Return a planned image's configuration with its layers and times, all as RFC 3339 text.

    `made` are the times of the same layers, "" for those of images. Unchanged layers give the same
    bytes in every build: a step without a layer has the time of the new layer that comes next, else
    that of the step before. With `epoch` (SOURCE_DATE_EPOCH) nothing is younger than that.
    Source:  how BuildKit fills in times.
    """
    history = _with_layer_times(config.history, made)
    history = _with_other_times(history)
    if epoch:
        limit = parse_timestamp(epoch)
        history = [
            replace(each, created=epoch)
            if not each.created or parse_timestamp(each.created) > limit
            else each
            for each in history
        ]
    created = epoch or next((each.created for each in reversed(history) if each.created), "")
    return replace(
        config, created=created, rootfs=ConfigRootFS(diff_ids=list(diff_ids)), history=history
    )


def _with_layer_times(history: Sequence[History], made: Sequence[str]) -> list[History]:
    layered = [number for number, each in enumerate(history) if not each.empty_layer]
    # An image may not tell of all its layers; the last ones are ours.
    times = dict(zip(reversed(layered), reversed(made), strict=False))
    return [
        replace(each, created=each.created or times.get(number, ""))
        for number, each in enumerate(history)
    ]


def _with_other_times(history: Sequence[History]) -> list[History]:
    """Fill in the times that steps without a layer lack."""
    first_gap = next((n for n, each in enumerate(history) if not each.created), len(history))
    later = (each.created for each in history[first_gap:] if each.created)
    earlier = (each.created for each in reversed(history[:first_gap]))
    time = next(later, next(earlier, ""))
    filled = list(history[:first_gap])
    for each in history[first_gap:]:
        time = each.created or time
        filled.append(replace(each, created=time))
    return filled
