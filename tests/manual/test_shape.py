"""The manual stays short enough to read, and a file name identifies a page."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

import pytest

from tests.manual.pages import ROOT, STUBS

GUIDE_LIMIT_WORDS = 800
MANUAL_LIMIT_WORDS = 45_000
ALL_PAGES = [page for page in sorted(ROOT.glob("docs/**/*.md")) if page not in STUBS]


def count_words(page: Path) -> int:
    """Count the words of the text and the code, without comments and bare punctuation."""
    text = re.sub(r"<!--.*?-->", "", page.read_text(), flags=re.DOTALL)
    return sum(re.search(r"\w", word) is not None for word in text.split())


@pytest.mark.parametrize("page", sorted(ROOT.glob("docs/guides/*.md")), ids=lambda page: page.name)
def test_guide_is_short(page: Path) -> None:
    assert count_words(page) < GUIDE_LIMIT_WORDS


def test_pages_outside_the_reference_and_the_decisions_fit_the_word_limit() -> None:
    pages = [page for page in ALL_PAGES if page.parent.name not in ("reference", "decisions")]

    assert sum(map(count_words, pages)) <= MANUAL_LIMIT_WORDS


def test_file_names_are_unique() -> None:
    """Tests name a page without its folder."""
    counts = Counter(page.name for page in ALL_PAGES if page.name != "README.md")

    assert [name for name, count in counts.items() if count > 1] == []
