"""Decide which kept logs give way to the limits of age and size, and to a disk that is low."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable
from typing import Final

from msgspec import Struct

from agent.host.core.disk_space import DiskSpace, compute_shortage
from agent.kept_logs.core.task_log import TaskLog

MAX_LOGS: Final = 50_000
"""Limits the index in memory: a log counts as at least this fraction of the size limit."""

_BLOCK_BYTES: Final = 4096
# A low disk is a likely cause of crashes, so their logs must not all give way to it.
_RESERVE_BYTES: Final = 16 << 20
_RESERVE_FRACTION: Final = 0.01


class StoredLog(Struct, frozen=True, gc=False):
    """A kept log. `files` has the suffix and the size of each of its files, oldest first."""

    task: TaskLog
    files: tuple[tuple[str, int], ...]

    @property
    def size_bytes(self) -> int:
        """The size of the log's files."""
        return sum(size for _, size in self.files)

    @property
    def disk_bytes(self) -> int:
        """The space that the files and the description take, in whole blocks."""
        return _BLOCK_BYTES * (1 + sum(-(-size // _BLOCK_BYTES) for _, size in self.files))


def compute_limit_bytes(max_size_bytes: int, used_bytes: int, space: DiskSpace) -> int:
    """Return the size limit, lowered by the space that the disk lacks."""
    missing_bytes, missing_inodes = compute_shortage(space)
    if not (missing_bytes or missing_inodes):
        return max_size_bytes
    reserve_bytes = min(_RESERVE_BYTES, int(space.total_bytes * _RESERVE_FRACTION))
    affordable_bytes = 0 if missing_inodes else used_bytes - missing_bytes
    return min(max_size_bytes, max(reserve_bytes, affordable_bytes))


def is_within_limit(count: int, used_bytes: int, limit_bytes: int) -> bool:
    """Return True if the logs surely fit. This is the usual case, and needs no sorting."""
    return used_bytes + count * (limit_bytes // MAX_LOGS) <= limit_bytes


def choose_cuts(logs: Collection[StoredLog], limit_bytes: int) -> list[tuple[StoredLog, int]]:
    """Return the very large logs to shorten, each with its new size, if the limit is exceeded.

    The end of a log explains its crash, so a large log loses its start before any log is deleted.
    """
    if sum(log.disk_bytes for log in logs) <= limit_bytes:
        return []
    return [(log, limit_bytes // 8) for log in logs if log.size_bytes > limit_bytes // 4]


def choose_evictions(logs: Iterable[StoredLog], limit_bytes: int) -> list[StoredLog]:
    """Return the logs to delete so that the rest fits.

    The oldest log goes first, but only among the stacks, and then among that stack's services, that
    take at least an equal share. So a noisy service, or a team with many, evicts its own logs.
    """
    root, min_weight = _Group(), limit_bytes // MAX_LOGS
    for log in sorted(logs, key=lambda log: log.task.removed_ns):
        root.add((log.task.owner, log.task.service_name), log, max(log.disk_bytes, min_weight))
    evicted = []
    while root.weight > limit_bytes:
        evicted.append(root.evict()[0])
    return evicted


class _Group:
    """The logs of a service, oldest first; or the groups within a stack or the node."""

    __slots__ = ("_children", "_logs", "oldest_ns", "weight")

    def __init__(self) -> None:
        self.weight = 0
        self.oldest_ns = 0
        self._children: dict[str, _Group] = {}
        self._logs: deque[tuple[StoredLog, int]] = deque()

    def add(self, path: tuple[str, ...], log: StoredLog, weight: int) -> None:
        if not self.weight:
            self.oldest_ns = log.task.removed_ns
        self.weight += weight
        if not path:
            self._logs.append((log, weight))
            return
        if path[0] not in self._children:
            self._children[path[0]] = _Group()
        self._children[path[0]].add(path[1:], log, weight)

    def evict(self) -> tuple[StoredLog, int]:
        if children := self._children:
            heavy = (k for k, c in children.items() if c.weight * len(children) >= self.weight)
            name = min(heavy, key=lambda key: children[key].oldest_ns)
            log, weight = children[name].evict()
            if not children[name].weight:
                del children[name]
            self.oldest_ns = min((child.oldest_ns for child in children.values()), default=0)
        else:
            log, weight = self._logs.popleft()
            self.oldest_ns = self._logs[0][0].task.removed_ns if self._logs else 0
        self.weight -= weight
        return log, weight
