"""Finalize the config of a built image: its layers, and the timestamps of its history."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from engine.core.timestamps import parse_timestamp
from engine.images.core.image_config import ConfigRootFS, History, ImageConfigFile


def finalize_config(
    config: ImageConfigFile,
    diff_ids: Sequence[str],
    layer_times: Sequence[str],
    epoch: str = "",
) -> ImageConfigFile:
    """Fill in the layers and the RFC 3339 timestamps of the planner's image config.

    `layer_times` are the layers' creation times, "" for base image layers. The config is
    reproducible if the layers are unchanged: a history entry without a layer gets the time of the
    next new layer, or else the time of the previous entry. `epoch` (SOURCE_DATE_EPOCH) clamps all
    times.

    Source:  BuildKit's handling of history timestamps.
    """
    history = _fill_layer_times(config.history, layer_times)
    history = _fill_remaining_times(history)
    if epoch:
        limit = parse_timestamp(epoch)
        history = [
            replace(entry, created=epoch)
            if not entry.created or parse_timestamp(entry.created) > limit
            else entry
            for entry in history
        ]
    created = epoch or next((entry.created for entry in reversed(history) if entry.created), "")
    return replace(
        config, created=created, rootfs=ConfigRootFS(diff_ids=list(diff_ids)), history=history
    )


def _fill_layer_times(history: Sequence[History], layer_times: Sequence[str]) -> list[History]:
    layer_indexes = [index for index, entry in enumerate(history) if not entry.empty_layer]
    # A base image's history may omit layers, so match from the end, where the new layers are.
    times = dict(zip(reversed(layer_indexes), reversed(layer_times), strict=False))
    return [
        replace(entry, created=entry.created or times.get(index, ""))
        for index, entry in enumerate(history)
    ]


def _fill_remaining_times(history: Sequence[History]) -> list[History]:
    """Fill in the timestamps of history entries that have no layer."""
    first_unset = next((n for n, entry in enumerate(history) if not entry.created), len(history))
    later_times = (entry.created for entry in history[first_unset:] if entry.created)
    earlier_times = (entry.created for entry in reversed(history[:first_unset]))
    created = next(later_times, next(earlier_times, ""))
    result = list(history[:first_unset])
    for entry in history[first_unset:]:
        created = entry.created or created
        result.append(replace(entry, created=created))
    return result
