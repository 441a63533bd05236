"""Prune rules select the cache entries to delete."""

from __future__ import annotations

from typing import Any

import pytest

from engine.builder.cache.core.usage import (
    CACHE_MOUNT,
    CacheUsage,
    PruneRule,
    check_filters,
    create_default_gc_rule,
    matches_filters,
    plan_prune,
    sum_reclaimed_bytes,
)
from skep.api.errors import InvalidArgument

BASE = CacheUsage(id="base", size=10, used_ns=1)
TOP = CacheUsage(id="top", size=20, used_ns=5, parents=("base",))
OTHER = CacheUsage(id="other", size=40, used_ns=3)
MOUNT = CacheUsage(id="mount", kind=CACHE_MOUNT, size=80, used_ns=9, description="cached mount /c")
ALL = (BASE, TOP, OTHER, MOUNT)


def pruned_ids(*entries: CacheUsage, free: int = 0, **rule: Any) -> list[str]:
    """Return the IDs of the entries that a rule prunes at time 10."""
    return [entry.id for entry in plan_prune(entries or ALL, PruneRule(**rule), 10, free)]


def test_prune_without_limits_removes_all_children_first() -> None:
    assert pruned_ids() == ["other", "top", "base", "mount"]


def test_least_recently_used_is_pruned_until_max_used_space() -> None:
    assert pruned_ids(max_used_bytes=110) == ["other"]
    assert pruned_ids(max_used_bytes=109) == ["other", "top"]


def test_min_free_space_prunes_down_to_reserved_space() -> None:
    assert pruned_ids(min_free_bytes=100, free=100) == []
    assert pruned_ids(min_free_bytes=100, free=60) == ["other"]
    assert pruned_ids(min_free_bytes=1000, reserved_bytes=110) == ["other"]


def test_reserved_space_alone_is_the_target_size() -> None:
    assert pruned_ids(reserved_bytes=80) == ["other", "top", "base"]


def test_recently_used_entries_are_kept() -> None:
    assert pruned_ids(keep_ns=5) == ["other", "top", "base"]


def test_entry_in_use_and_its_parents_are_kept() -> None:
    used = CacheUsage(id="used", parents=("base",), is_in_use=True)

    assert pruned_ids(BASE, used) == []


def test_shared_entries_are_pruned_only_with_all_and_free_no_space() -> None:
    shared = CacheUsage(id="shared", size=5, is_shared=True)

    assert pruned_ids(shared) == []
    assert pruned_ids(shared, all=True) == ["shared"]
    assert sum_reclaimed_bytes([shared, BASE]) == 10


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("type", "exec.cachemount", [MOUNT]),
        ("id", "top", [TOP]),
        ("parent", "base", [TOP]),
        ("description", "/c", [MOUNT]),
        ("inuse", "true", []),
        ("private", "", list(ALL)),
        ("shared", "0", list(ALL)),
        ("mutable", "1", [MOUNT]),
        ("immutable", "1", [BASE, TOP, OTHER]),
    ],
)
def test_filters(name: str, value: str, expected: list[CacheUsage]) -> None:
    assert [entry for entry in ALL if matches_filters(entry, {name: [value]})] == expected


def test_unknown_filter_is_rejected() -> None:
    with pytest.raises(InvalidArgument, match="invalid filter 'label'"):
        check_filters({"label": ["a"]})


def test_default_rule_keeps_part_of_the_disk_free() -> None:
    assert pruned_ids(**_limits_of(create_default_gc_rule(200)), free=20) == ["other"]


def _limits_of(rule: PruneRule) -> dict[str, int]:
    names = ("reserved_bytes", "max_used_bytes", "min_free_bytes")
    return {name: getattr(rule, name) for name in names}
