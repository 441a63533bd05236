"""The number of descriptors left for connections and clients of all forwarded ports."""

from __future__ import annotations

_RESERVED = 64


class FdBudget:
    """The process's file descriptors; a quarter is reserved for listeners from the daemon."""

    def __init__(self, descriptors: int) -> None:
        self._left = (descriptors - _RESERVED) * 3 // 4

    def acquire(self, count: int) -> bool:
        """Reserve descriptors; return False if too few are left."""
        if self._left < count:
            return False
        self._left -= count
        return True

    def release(self, count: int) -> None:
        """Release reserved descriptors."""
        self._left += count
