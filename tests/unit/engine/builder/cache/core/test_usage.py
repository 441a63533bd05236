"""What of the build cache goes when space is wanted."""

from __future__ import annotations

from typing import Any

import pytest

from api.errors import InvalidArgument
from engine.builder.cache.core.usage import (
    CACHE_MOUNT,
    CacheUsage,
    PruneRule,
    check_filters,
    default_rule,
    matches_filters,
    plan_prune,
    reclaimed_bytes,
)

BASE = CacheUsage(id="base", size=10, used_ns=1)
TOP = CacheUsage(id="top", size=20, used_ns=5, parents=("base",))
OTHER = CacheUsage(id="other", size=40, used_ns=3)
MOUNT = CacheUsage(id="mount", kind=CACHE_MOUNT, size=80, used_ns=9, description="cached mount /c")
ALL = (BASE, TOP, OTHER, MOUNT)


def gone(*entries: CacheUsage, free: int = 0, **rule: Any) -> list[str]:
    """Return the ids of what a rule takes at the time 10."""
    return [each.id for each in plan_prune(entries or ALL, PruneRule(**rule), 10, free)]


def test_without_limits_everything_goes_what_stands_on_others_first() -> None:
    assert ["other", "top", "base", "mount"] == gone()


def test_the_longest_unused_goes_until_the_limit_is_kept() -> None:
    assert ["other"] == gone(max_used_bytes=110)
    assert ["other", "top"] == gone(max_used_bytes=109)


def test_entries_go_until_enough_of_the_disk_is_free_but_for_the_reserve() -> None:
    assert [] == gone(min_free_bytes=100, free=100)
    assert ["other"] == gone(min_free_bytes=100, free=60)
    assert ["other"] == gone(min_free_bytes=1000, reserved_bytes=110)


def test_a_reserve_alone_is_what_stays() -> None:
    assert ["other", "top", "base"] == gone(reserved_bytes=80)


def test_what_was_used_lately_stays() -> None:
    assert ["other", "top", "base"] == gone(keep_ns=5)


def test_what_is_in_use_stays_and_what_it_stands_on() -> None:
    used = CacheUsage(id="used", parents=("base",), is_in_use=True)

    assert [] == gone(BASE, used)


def test_what_images_share_goes_only_if_asked_for_and_wins_no_space() -> None:
    shared = CacheUsage(id="shared", size=5, is_shared=True)

    assert [] == gone(shared)
    assert ["shared"] == gone(shared, all=True)
    assert 10 == reclaimed_bytes([shared, BASE])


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
    assert expected == [each for each in ALL if matches_filters(each, {name: [value]})]


def test_an_unknown_filter_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="invalid filter 'label'"):
        check_filters({"label": ["a"]})


def test_the_default_leaves_a_part_of_the_disk_free() -> None:
    assert ["other"] == gone(**_rule(default_rule(200)), free=20)


def _rule(rule: PruneRule) -> dict[str, int]:
    names = ("reserved_bytes", "max_used_bytes", "min_free_bytes")
    return {name: getattr(rule, name) for name in names}
