"""Limit the file descriptors that the userland proxy uses for client connections."""

from __future__ import annotations

_RESERVED_FDS = 64


class FdBudget:
    """Counts available descriptors. A quarter of the limit is kept for listening sockets."""

    def __init__(self, fd_limit: int) -> None:
        self._available = (fd_limit - _RESERVED_FDS) * 3 // 4

    def acquire(self, count: int) -> bool:
        """Reserve descriptors; return False if too few are left."""
        if self._available < count:
            return False
        self._available -= count
        return True

    def release(self, count: int) -> None:
        """Release reserved descriptors."""
        self._available += count
