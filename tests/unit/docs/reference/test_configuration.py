"""The documentation covers every configuration key, and its links work."""

from __future__ import annotations

import re
from pathlib import Path

from agent.startup.options import KEYS

DOCS = Path(__file__).parents[4] / "docs"


def test_every_key_of_daemon_json_is_documented() -> None:
    table = (DOCS / "reference/options.md").read_text()
    documented = set(re.findall(r"^\| `([a-z0-9-]+)`", table, re.MULTILINE))

    assert set(KEYS) - documented == set()


def test_every_decision_is_in_the_index() -> None:
    index = (DOCS / "decisions/README.md").read_text()

    assert [
        page.name for page in (DOCS / "decisions").glob("0*.md") if f"({page.name})" not in index
    ] == []


def test_relative_links_in_the_docs_resolve() -> None:
    for page in (*DOCS.rglob("*.md"), DOCS.parent / "README.md"):
        for target in re.findall(r"\]\((?!https?:)([^)#]+)\)", page.read_text()):
            assert (page.parent / target).exists(), f"{page}: {target}"
