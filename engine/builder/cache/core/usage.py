"""Cache usage entries, and the rules that select entries for pruning."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush

from msgspec import Struct

from skep.api.errors import InvalidArgument

REGULAR = "regular"  # a step's layer
CACHE_MOUNT = "exec.cachemount"
LOCAL_SOURCE = "source.local"  # the copy of a client's local directory
DIRECTORY_KINDS = frozenset({CACHE_MOUNT, LOCAL_SOURCE})

_FLAG_FILTERS = ("inuse", "shared", "private", "mutable", "immutable")
_TEXT_FILTERS = ("id", "parent", "parents", "type", "description")


class CacheUsage(Struct, frozen=True, kw_only=True):
    """A cache entry as `docker buildx du` lists it. `size` is in bytes.

    A shared entry also belongs to an image, so pruning it frees no space. An entry depends on its
    `parents`, and is pruned before them.
    """

    id: str
    kind: str = REGULAR
    description: str = ""
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
    parents: tuple[str, ...] = ()
    is_in_use: bool = False
    is_shared: bool = False

    @property
    def is_mutable(self) -> bool:
        """Whether later builds write to the entry."""
        return self.kind in DIRECTORY_KINDS


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneRule:
    """Selects the entries to prune, and how much to keep. A limit of 0 means no limit.

    An entry must match at least one value of every filter. Entries shared with images are pruned
    only if `all` is set, and entries used within the last `keep_ns` are kept. Pruning continues
    until the cache uses at most `max_used_bytes` and the disk has `min_free_bytes` free, but stops
    once the cache has shrunk to `reserved_bytes`. If none of these three limits is set, all
    matching entries are pruned.
    """

    filters: Mapping[str, Collection[str]] = field(default_factory=dict)
    all: bool = False
    keep_ns: int = 0
    reserved_bytes: int = 0
    max_used_bytes: int = 0
    min_free_bytes: int = 0


def create_default_gc_rule(disk_bytes: int) -> PruneRule:
    """Return the default garbage collection rule, with BuildKit's limits.

    It reserves 10% of the disk for the cache, caps the cache at 60%, and keeps 20% free.
    """
    return PruneRule(
        reserved_bytes=disk_bytes // 10,
        max_used_bytes=disk_bytes * 6 // 10,
        min_free_bytes=disk_bytes // 5,
    )


def check_filters(filters: Mapping[str, Collection[str]]) -> None:
    """Reject unknown filters. Errors: InvalidArgument."""
    for name in filters:
        if name not in {*_FLAG_FILTERS, *_TEXT_FILTERS}:
            raise InvalidArgument(f"invalid filter '{name}'")


def matches_filters(entry: CacheUsage, filters: Mapping[str, Collection[str]]) -> bool:
    """Return whether an entry matches every filter. A boolean filter with no value matches all."""
    return all(_matches(entry, name, values) for name, values in filters.items())


def plan_prune(
    entries: Sequence[CacheUsage], rule: PruneRule, now_ns: int, free_bytes: int
) -> list[CacheUsage]:
    """Return the entries to prune, in order: least recently used first, children before parents."""
    used_bytes = sum(entry.size for entry in entries if not entry.is_shared)
    target_bytes = _compute_target_bytes(rule, used_bytes, free_bytes)
    by_id = {entry.id: entry for entry in entries}
    child_counts = Counter(parent for entry in entries for parent in entry.parents)
    leaves = [(entry.used_ns, entry.id) for entry in entries if not child_counts[entry.id]]
    heapify(leaves)
    pruned: list[CacheUsage] = []
    while leaves and (target_bytes is None or used_bytes > target_bytes):
        entry = by_id[heappop(leaves)[1]]
        if not _may_prune(entry, rule, now_ns):
            continue
        pruned.append(entry)
        used_bytes -= 0 if entry.is_shared else entry.size
        for parent in entry.parents:
            child_counts[parent] -= 1
            if not child_counts[parent] and parent in by_id:
                heappush(leaves, (by_id[parent].used_ns, parent))
    return pruned


def sum_reclaimed_bytes(entries: Iterable[CacheUsage]) -> int:
    """Return the space that pruning these entries frees."""
    return sum(entry.size for entry in entries if not entry.is_shared)


def _compute_target_bytes(rule: PruneRule, used_bytes: int, free_bytes: int) -> int | None:
    """Return how many bytes the cache may keep, or None to prune all matching entries."""
    if not (rule.reserved_bytes or rule.max_used_bytes or rule.min_free_bytes):
        return None
    limits = [rule.max_used_bytes] if rule.max_used_bytes else []
    if rule.min_free_bytes > free_bytes:
        limits.append(used_bytes - (rule.min_free_bytes - free_bytes))
    if not limits and rule.min_free_bytes:
        return used_bytes  # the free space target is already met
    return max(rule.reserved_bytes, min(limits, default=0))


def _may_prune(entry: CacheUsage, rule: PruneRule, now_ns: int) -> bool:
    if entry.is_in_use or (entry.is_shared and not rule.all):
        return False
    return now_ns - entry.used_ns >= rule.keep_ns and matches_filters(entry, rule.filters)


def _matches(entry: CacheUsage, name: str, values: Collection[str]) -> bool:
    if name in _FLAG_FILTERS:
        flags = {
            "inuse": entry.is_in_use,
            "shared": entry.is_shared,
            "private": not entry.is_shared,
            "mutable": entry.is_mutable,
            "immutable": not entry.is_mutable,
        }
        return not values or any((value in {"", "1", "true"}) == flags[name] for value in values)
    texts = {
        "id": [entry.id],
        "parent": entry.parents,
        "parents": entry.parents,
        "type": [entry.kind],
        "description": [entry.description],
    }[name]
    if name == "description":
        return any(value in text for value in values for text in texts)
    return any(value in texts for value in values)
