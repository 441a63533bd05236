"""What the build cache takes of the disk, and which of it goes when space is wanted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush

from api.errors import InvalidArgument

REGULAR = "regular"  # a step's layer
CACHE_MOUNT = "exec.cachemount"
LOCAL_FILES = "source.local"  # the copy of a client's folder
DIRECTORY_KINDS = frozenset({CACHE_MOUNT, LOCAL_FILES})

_FLAGS = ("inuse", "shared", "private", "mutable", "immutable")
_TEXTS = ("id", "parent", "parents", "type", "description")


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheUsage:
    """An entry of the build cache, as disk usage shows it; `size` in bytes, times are nanoseconds.

    One that is shared belongs to an image too: without it no space is won. Entries stand on their
    `parents`, and go before them.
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
        """Tell whether builds go on writing to it."""
        return self.kind in DIRECTORY_KINDS


@dataclass(frozen=True, slots=True, kw_only=True)
class PruneRule:
    """What may go, and how much shall stay; 0 is no limit.

    `filters` are texts by name, one of each name must fit. `all` takes what images share as well.
    Entries used within `keep_ns` stay. `reserved_bytes` are never taken; above them entries go
    until at most `max_used_bytes` are used and `min_free_bytes` of the disk are free. Without any
    of the three everything goes.
    """

    filters: Mapping[str, Collection[str]] = field(default_factory=dict)
    all: bool = False
    keep_ns: int = 0
    reserved_bytes: int = 0
    max_used_bytes: int = 0
    min_free_bytes: int = 0


def default_rule(disk_bytes: int) -> PruneRule:
    """Return the rule for operators who have none: shares of the disk, as BuildKit has them."""
    return PruneRule(
        reserved_bytes=disk_bytes // 10,
        max_used_bytes=disk_bytes * 6 // 10,
        min_free_bytes=disk_bytes // 5,
    )


def check_filters(filters: Mapping[str, Collection[str]]) -> None:
    """Refuse names of filters that there are not. Errors: InvalidArgument."""
    for name in filters:
        if name not in {*_FLAGS, *_TEXTS}:
            raise InvalidArgument(f"invalid filter '{name}'")


def matches_filters(entry: CacheUsage, filters: Mapping[str, Collection[str]]) -> bool:
    """Tell whether an entry has one of the values of each filter; a flag without value is true."""
    return all(_has(entry, name, values) for name, values in filters.items())


def plan_prune(
    entries: Sequence[CacheUsage], rule: PruneRule, now_ns: int, free_bytes: int
) -> list[CacheUsage]:
    """Return what goes, in that order: the longest unused first, each after what stands on it."""
    total = sum(each.size for each in entries if not each.is_shared)
    kept = _kept_bytes(rule, total, free_bytes)
    by_id = {each.id: each for each in entries}
    standing = Counter(parent for each in entries for parent in each.parents)
    waiting = [(each.used_ns, each.id) for each in entries if not standing[each.id]]
    heapify(waiting)
    gone: list[CacheUsage] = []
    while waiting and (kept is None or total > kept):
        entry = by_id[heappop(waiting)[1]]
        if not _may_go(entry, rule, now_ns):
            continue
        gone.append(entry)
        total -= 0 if entry.is_shared else entry.size
        for parent in entry.parents:
            standing[parent] -= 1
            if not standing[parent] and parent in by_id:
                heappush(waiting, (by_id[parent].used_ns, parent))
    return gone


def reclaimed_bytes(entries: Iterable[CacheUsage]) -> int:
    """Return the space that is won without these entries."""
    return sum(each.size for each in entries if not each.is_shared)


def _kept_bytes(rule: PruneRule, total: int, free_bytes: int) -> int | None:
    """Return how much may stay, None where nothing need to."""
    if not (rule.reserved_bytes or rule.max_used_bytes or rule.min_free_bytes):
        return None
    limits = [rule.max_used_bytes] if rule.max_used_bytes else []
    if rule.min_free_bytes > free_bytes:
        limits.append(total - (rule.min_free_bytes - free_bytes))
    if not limits and rule.min_free_bytes:
        return total  # enough of the disk is free
    return max(rule.reserved_bytes, min(limits, default=0))


def _may_go(entry: CacheUsage, rule: PruneRule, now_ns: int) -> bool:
    if entry.is_in_use or (entry.is_shared and not rule.all):
        return False
    return now_ns - entry.used_ns >= rule.keep_ns and matches_filters(entry, rule.filters)


def _has(entry: CacheUsage, name: str, values: Collection[str]) -> bool:
    if name in _FLAGS:
        flags = {
            "inuse": entry.is_in_use,
            "shared": entry.is_shared,
            "private": not entry.is_shared,
            "mutable": entry.is_mutable,
            "immutable": not entry.is_mutable,
        }
        return not values or any((each in {"", "1", "true"}) == flags[name] for each in values)
    texts = {
        "id": [entry.id],
        "parent": entry.parents,
        "parents": entry.parents,
        "type": [entry.kind],
        "description": [entry.description],
    }[name]
    if name == "description":
        return any(each in text for each in values for text in texts)
    return any(each in texts for each in values)
