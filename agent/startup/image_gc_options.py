"""The `image-gc` key of daemon.json: when a swarm's node removes the images that it has fetched."""

from __future__ import annotations

import re

import msgspec
from msgspec import UNSET, UnsetType

from engine.settings import ImageGcSettings
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_size
from skep.api.labels.value_types import parse_duration

_PERCENTAGE = re.compile(r"([0-9]{1,2}(?:\.[0-9]{1,6})?) ?%")


class ImageGcOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """The value of the `image-gc` key."""

    enabled: bool | UnsetType = UNSET
    max_unused: str = "7d"
    min_free_space: str = ""


def to_image_gc_settings(option: ImageGcOption) -> ImageGcSettings:
    """Return the engine's settings. Errors: InvalidArgument."""
    max_unused_ns = parse_duration(option.max_unused)
    if max_unused_ns is None or max_unused_ns < 0:
        raise InvalidArgument(
            f"image-gc: max-unused: {option.max_unused!r} is not a duration: write 36h or 7d"
        )
    text = option.min_free_space.strip()
    percentage, size_bytes = _PERCENTAGE.fullmatch(text), parse_size(text)
    if text and percentage is None and size_bytes is None:
        raise InvalidArgument(
            f"image-gc: min-free-space: {text!r} is neither a size nor a percentage below 100: "
            "write 10GB or 15%"
        )
    return ImageGcSettings(
        is_enabled=None if option.enabled is UNSET else option.enabled,
        max_unused_ns=max_unused_ns,
        min_free_bytes=size_bytes,
        min_free_fraction=float(percentage[1]) / 100 if percentage else None,
    )
