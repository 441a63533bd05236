"""The part of a disk that staging volumes leave to the node's tasks."""

from __future__ import annotations

from typing import Final, NamedTuple

from agent.host.core.disk_space import DiskSpace

_FASTEST_WRITE_BYTES_PER_S: Final = 4 << 30
_MIN_POLL_S: Final = 0.01
_MAX_POLL_S: Final = 0.25


class Reserve(NamedTuple):
    """A fraction of a disk's bytes and inodes, within bounds."""

    fraction: float
    min_bytes: int
    max_bytes: int
    max_inodes: int

    def compute_bytes(self, space: DiskSpace) -> int:
        """Return the bytes that must stay free."""
        return max(self.min_bytes, min(int(self.fraction * space.total_bytes), self.max_bytes))

    def explain_shortage(self, space: DiskSpace, needed_bytes: int, needed_inodes: int) -> str:
        """Return why more data does not fit; "" if it does."""
        kept_bytes = self.compute_bytes(space)
        if space.total_bytes and space.free_bytes - needed_bytes < kept_bytes:
            needed_mib = -(-needed_bytes >> 20)
            return _describe("MiB", needed_mib, space.free_bytes >> 20, kept_bytes >> 20)
        kept_inodes = min(int(self.fraction * space.total_inodes), self.max_inodes)
        if space.total_inodes and space.free_inodes - needed_inodes < kept_inodes:
            return _describe("inodes", needed_inodes, space.free_inodes, kept_inodes)
        return ""

    def compute_poll_s(self, space: DiskSpace) -> float:
        """Return the time until the next check, which shrinks as the reserve comes closer."""
        spare_bytes = space.free_bytes - self.compute_bytes(space)
        return max(_MIN_POLL_S, min(spare_bytes / _FASTEST_WRITE_BYTES_PER_S, _MAX_POLL_S))


RESERVE: Final = Reserve(0.01, 64 << 20, 512 << 20, 1000)
OLD_COPY_RESERVE: Final = Reserve(0, 64 << 20, 64 << 20, 0)
"""Below the compatibility level 0.5.0, only the start of a move has a reserve."""
BACKGROUND_RESERVE: Final = Reserve(0.15, 128 << 20, 4 << 30, 30_000)
"""Large enough that background work never makes a disk count as low on space."""


def _describe(unit: str, needed: int, free: int, kept: int) -> str:
    if not needed:
        return f"the disk is down to the {kept} {unit} that are reserved for the node's tasks"
    return (
        f"the copy needs {needed} {unit} more, and {free} {unit} are free, of which {kept} are "
        "reserved for the node's tasks"
    )
