"""The number of descriptors left for connections and clients of all forwarded ports."""

from __future__ import annotations

_OWN = 64


class FdBudget:
    """Descriptors of the process; a quarter is reserved for ports, which the daemon sends."""

    def __init__(self, descriptors: int) -> None:
        self._left = (descriptors - _OWN) * 3 // 4

    def take(self, count: int) -> bool:
        """Reserve descriptors; return False if too few are left."""
        if self._left < count:
            return False
        self._left -= count
        return True

    def give_back(self, count: int) -> None:
        """Release reserved descriptors."""
        self._left += count
