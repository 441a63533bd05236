"""Patterns in filters: Go's regular expressions, matched in linear time."""

from __future__ import annotations

import pytest

from skep.api.name_patterns import matches_any


@pytest.mark.parametrize(
    ("pattern", "matches"),
    [
        ("web", True), ("eb", True), ("^web$", False), ("^web_[0-9]{1,2}$", True), ("", True),
        ("web|db", True), ("(?i)WEB", True), (r"\d\z", True), ("[[:digit:]]$", True),
        ("WEB", False), (r"^\p{L}+", True), ("^(?P<kind>w)", True),
        (".*?_", True), (r"\Qb_1\E", True),
    ],
)  # fmt: skip
def test_patterns_match_as_in_go(pattern: str, matches: bool) -> None:
    assert matches == matches_any("web_12", [pattern])


@pytest.mark.parametrize(
    "pattern", ["[", "(", "*", "a{1001}", r"(a)\1", "(?=a)", "(?<!a)b", "x" * 100_000, "\ud800"]
)
def test_invalid_pattern_matches_only_itself(pattern: str) -> None:
    """Source: Docker's filters, whose `Match` skips patterns that do not compile."""
    assert not matches_any("xa1001aab", [pattern])
    assert matches_any(pattern, [pattern])
    assert matches_any("b", [pattern, "b"])


@pytest.mark.parametrize("pattern", ["(a+)+$", "(a|a)*b", "(a*)*b", "(.*a){20}$"])
def test_no_catastrophic_backtracking(pattern: str) -> None:
    """A backtracking matcher would never finish these."""
    assert not matches_any("a" * 200 + "!", [pattern])
