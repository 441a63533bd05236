"""Patterns of `.dockerignore` and `--exclude`, and wildcards of sources."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.api.errors import InvalidArgument
from skep.api.patterns.path_patterns import PathPatterns
from skep.api.patterns.wildcards import (
    BadPattern,
    Regex,
    has_wildcards,
    translate_to_regex,
    unescape,
)


@pytest.mark.parametrize(
    ("patterns", "path", "is_match"),
    [
        (["a"], "a", True),
        (["a"], "a/b/c", True),
        (["a"], "b/a", False),
        (["/a/"], "a", True),
        (["*.txt"], "b/x.txt", False),
        (["**/*.txt"], "x.txt", True),
        (["**/*.txt"], "b/c/x.txt", True),
        (["**/*.txt"], "b/c/x.txt/d", True),
        (["**.txt"], "b/x.txt", True),
        (["**a"], "x/ba", True),
        (["**/.a"], "b.a", False),
        (["a**/*.txt"], "a/b/c.txt", True),
        (["*"], "a\nb", True),
        (["*", "!docs", "docs/x"], "docs", False),
        (["*", "!docs", "docs/x"], "docs/x/y", True),
        (["!a", "a"], "a", True),
        ([], "a", False),
        (["a/**"], "a", False),
        (["a/**"], "a/b/c", True),
        (["a/**/z"], "a/z", True),
        (["a/**/z"], "a/b/c/z", True),
        (["*/temp*"], "some/temporary.txt", True),
        (["temp?"], "tempa", True),
        (["temp?"], "temp", False),
        (["*.md", "!README.md"], "README.md", False),
        (["*.md", "!README.md", "README*"], "README.md", True),
        (["a", "!a/b"], "a/b/c", False),
        (["a", "!a/b"], "a/c", True),
        (["  ", "x.+"], "xx", False),
        ([r"\*"], "*", True),
        ([r"\*"], "a", False),
    ],
)
def test_last_match_wins_and_covers_subdirectories(
    patterns: list[str], path: str, is_match: bool
) -> None:
    assert is_match is PathPatterns(patterns).matches(path)


def test_non_utf8_name_can_be_matched() -> None:
    assert PathPatterns(["*.txt"]).matches("\udcff.txt")


def test_thousands_of_patterns_are_compiled_in_batches() -> None:
    patterns = PathPatterns(f"folder{number}/**/*.{number}" for number in range(5000))

    assert patterns.matches("folder4321/a/b.4321")
    assert not patterns.matches("folder4321/a/b.4322")


@given(
    st.lists(st.text("a*?[]^-!/\\.{", max_size=12), max_size=4),
    st.text("a/.-\n", min_size=1, max_size=12),
)
def test_any_patterns_are_compiled_or_rejected(patterns: list[str], path: str) -> None:
    with contextlib.suppress(InvalidArgument):
        assert PathPatterns(patterns).matches(path) in {False, bool(patterns)}


def test_lone_exclamation_mark_is_refused() -> None:
    with pytest.raises(InvalidArgument, match="illegal exclusion pattern"):
        PathPatterns(["!"])


@pytest.mark.parametrize(
    ("pattern", "name", "is_match"),
    [
        ("hom*", "home", True),
        ("arr[[]0].txt", "arr[0].txt", True),
        ("[a-c]x", "bx", True),
        ("[^a-c]x", "bx", False),
        ("[^a-c]x", "dx", True),
        (r"[\]]", "]", True),
        ("a.b", "axb", False),
        ("**", "a/b", False),
    ],
)
def test_wildcards_follow_go_filepath_match(pattern: str, name: str, is_match: bool) -> None:
    assert is_match is Regex(translate_to_regex(pattern)).matches(name)


@pytest.mark.parametrize("pattern", ["[", "[]a]", "[a", "[b-a]", "a\\"])
def test_malformed_pattern_is_refused(pattern: str) -> None:
    with pytest.raises(BadPattern, match="syntax error in pattern"):
        translate_to_regex(pattern)


def test_escaped_wildcard_is_literal() -> None:
    assert has_wildcards("a/*.txt")
    assert not has_wildcards(r"a/\*.txt")
    assert unescape(r"a/\*.txt") == "a/*.txt"
