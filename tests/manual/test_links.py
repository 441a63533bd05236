"""Links and source paths in the docs lead somewhere."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.manual.pages import ROOT, read_anchors
from tests.support.source_packages import PACKAGES, find_source_files

DESIGN_PAGES = find_source_files("DESIGN.md")
PAGES = sorted([*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *DESIGN_PAGES])
_SOURCE_PATH = re.compile(rf"`((?:{'|'.join(PACKAGES)}|tests|bench|packaging)/[\w/.-]+)`")


def page_id(page: Path) -> str:
    return str(page.relative_to(ROOT))


def is_valid(page: Path, link: str) -> bool:
    file, _, anchor = link.partition("#")
    target = page.parent / file if file else page
    return target.exists() and (not anchor or anchor in read_anchors(target))


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_links_lead_to_pages_and_headings(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:)([^)]+)\)", page.read_text())

    assert [link for link in links if not is_valid(page, link)] == []


@pytest.mark.parametrize("page", PAGES, ids=page_id)
def test_source_paths_exist(page: Path) -> None:
    paths = _SOURCE_PATH.findall(page.read_text())

    assert [path for path in paths if not (ROOT / path).exists()] == []
