"""Decide when a disk is too full, and count the space that removals free."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final

from agent.host.core.disk_space import DiskSpace
from engine.settings import ImageGcSettings

TARGET_FACTOR: Final = 4 / 3
"""A collection continues up to this multiple of the threshold, so that the next is not due at once.

The defaults then match the kubelet's: it starts at 15% of free space, and stops at 20%.
"""

_DEFAULT_FREE_FRACTION: Final = 0.15
_MAX_DEFAULT_FREE_BYTES: Final = 20 << 30  # a large disk with this much free space is not low
_FREE_INODES_FRACTION: Final = 0.1
_MAX_FREE_INODES: Final = 200_000


def is_low_on_space(space: DiskSpace, settings: ImageGcSettings, factor: float = 1) -> bool:
    """Return whether the free bytes or inodes are below a multiple of their threshold."""
    if settings.min_free_bytes is not None:
        min_bytes = float(settings.min_free_bytes)
    elif settings.min_free_fraction is not None:
        min_bytes = settings.min_free_fraction * space.total_bytes
    else:
        min_bytes = min(_DEFAULT_FREE_FRACTION * space.total_bytes, _MAX_DEFAULT_FREE_BYTES)
    min_inodes = min(_FREE_INODES_FRACTION * space.total_inodes, _MAX_FREE_INODES)
    return bool(min_bytes and space.total_bytes) and (
        space.free_bytes < factor * min_bytes or space.free_inodes < factor * min_inodes
    )


class SpaceCounter:
    """Counts the bytes that removals free: a layer or blob goes with the last image that has it."""

    def __init__(self, keys: Iterable[str], get_size: Callable[[str], int]) -> None:
        """`keys` has the chain id of each layer and the digest of each blob, once for each user."""
        self._counts = Counter(keys)
        self._get_size = get_size

    def remove(self, keys: Iterable[str]) -> int:
        """Release one image's layers and blobs; return the size of those that nothing else uses."""
        freed_bytes = 0
        for key in keys:
            self._counts[key] -= 1
            if not self._counts[key]:
                freed_bytes += self._get_size(key)
        return freed_bytes
