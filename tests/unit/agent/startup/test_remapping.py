"""Parsing /etc/subuid and /etc/subgid."""

from __future__ import annotations

import pytest

from agent.startup.remapping import find_free_range, parse_subordinate_ids

TEXT = """\
# comment
ann:100000:65536
1007:400000:10

bob:165536:65536
ann:300000:5 # more
"""


def test_a_users_ranges_are_found_by_name_in_their_order() -> None:
    assert parse_subordinate_ids(TEXT, "ann", 1000) == [(100_000, 65_536), (300_000, 5)]


def test_lines_with_uid_take_precedence_over_name() -> None:
    assert parse_subordinate_ids(TEXT, "bob", 1007) == [(400_000, 10)]


def test_other_user_has_no_ranges() -> None:
    assert parse_subordinate_ids(TEXT, "an", 0) == []


@pytest.mark.parametrize("line", ["ann:1", "ann:x:1", "ann:1:0", "ann:4294967290:10", "a:-1:5"])
def test_invalid_line_is_named(line: str) -> None:
    with pytest.raises(ValueError, match=line):
        parse_subordinate_ids(line, "ann", 1000)


def test_free_range_follows_all_others() -> None:
    assert find_free_range(TEXT) == 400_010
    assert find_free_range("") == 100_000
