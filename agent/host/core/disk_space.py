"""Decide whether a file system is low on space or full, and describe the consequences."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, IntEnum
from typing import Final

from msgspec import Struct

from skep.api.types.monitoring.node_health import NodeProblem


class SpaceLevel(IntEnum):
    """The severity of a disk space shortage."""

    FINE = 0
    LOW = 1
    FULL = 2


class DiskPurpose(Enum):
    """The purpose of a file system. The value describes the failures when it is full."""

    DATA = "containers and pulls cannot write"
    RUNTIME = "containers cannot start"
    RAFT = "its manager stops, and so does not vote"


class Consumer(Enum):
    """A category of files, and how to free its space."""

    LOGS = ("container logs", "set the log option max-size, and replace the containers")
    CONTAINERS = ("containers' own files", "see `docker ps --size`, and `docker container prune`")
    IMAGES = ("images", "run `docker image prune -a`")
    VOLUMES = ("volumes", "see `docker system df -v`, and remove data or volumes")
    BUILD_CACHE = ("build caches", "run `docker builder prune`")
    SWARM = ("the swarm's own files", "enlarge the file system")
    AUDIT = ("audit logs", "move old ones away")
    OTHER = ("other files", "find them with `du -x`, or enlarge the file system")


class DiskSpace(Struct, frozen=True):
    """A file system's size and free space. An unlimited file system reports a total of 0."""

    total_bytes: int
    free_bytes: int
    total_inodes: int = 0
    free_inodes: int = 0


# Each threshold is the smaller of a fraction and an absolute amount. So a large disk with many
# gigabytes free does not count as low, and neither does a small disk that is still empty.
_THRESHOLDS: Final = (
    # level, fraction, bytes, inodes
    (SpaceLevel.FULL, 0.01, 32 << 20, 100),
    (SpaceLevel.LOW, 0.1, 2 << 30, 20_000),
)
# Hysteresis: a level clears only at this multiple of its threshold, so that findings do not flap.
_RECOVERY_FACTOR: Final = 1.5


def classify_space(space: DiskSpace, previous: SpaceLevel) -> tuple[SpaceLevel, bool]:
    """Return the level, and whether the shortage is of inodes rather than bytes."""
    for level, fraction, limit_bytes, limit_inodes in _THRESHOLDS:
        factor = _RECOVERY_FACTOR if previous >= level else 1
        if space.free_bytes < factor * min(fraction * space.total_bytes, limit_bytes):
            return level, False
        if space.free_inodes < factor * min(fraction * space.total_inodes, limit_inodes):
            return level, True
    return SpaceLevel.FINE, False


def compute_shortage(space: DiskSpace) -> tuple[int, int]:
    """Return the bytes and inodes that a file system lacks to recover from being low."""
    _, fraction, limit_bytes, limit_inodes = _THRESHOLDS[-1]
    wanted_bytes = _RECOVERY_FACTOR * min(fraction * space.total_bytes, limit_bytes)
    wanted_inodes = _RECOVERY_FACTOR * min(fraction * space.total_inodes, limit_inodes)
    return max(int(wanted_bytes) - space.free_bytes, 0), max(
        int(wanted_inodes) - space.free_inodes, 0
    )


def find_largest(
    amounts: Mapping[Consumer, int], used: int, *, is_complete: bool
) -> Consumer | None:
    """Return the largest consumer of the `used` amount; None if the measurement is inconclusive.

    is_complete:  whether `amounts` are exact. Otherwise they are lower bounds.
    """
    rest = used - sum(amounts.values())
    largest = max(amounts, key=amounts.__getitem__, default=None)
    if largest is not None and amounts[largest] >= rest:
        return largest
    return Consumer.OTHER if is_complete else None


def describe_space(
    path: str,
    level: SpaceLevel,
    purposes: Collection[DiskPurpose],
    largest: Consumer | None,
    *,
    is_low_on_inodes: bool,
) -> NodeProblem:
    """Return the problem to report for a file system that is low on space or full."""
    effects = "; ".join(purpose.value for purpose in DiskPurpose if purpose in purposes)
    resource = "inodes" if is_low_on_inodes else "space"
    if level is SpaceLevel.FULL:
        state = f"has no {resource} left ({effects})"
    else:
        state = f"is low on {resource} (once it is full, {effects})"
    advice = "See `docker system df`, and free some"
    if largest is not None:
        kind, remedy = largest.value
        advice = f"{kind.capitalize()} take the most: {remedy}"
    return NodeProblem(
        reason="disk-full" if level is SpaceLevel.FULL else "disk-low",
        message=f"the disk of {path} {state}. {advice}",
        is_error=level is SpaceLevel.FULL,
    )
