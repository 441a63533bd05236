"""The site builds without warnings, has GitHub's anchors, and needs no other host."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright

from tests.manual.pages import ROOT, read_anchors


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", folder]
    subprocess.run(command, cwd=ROOT, check=True)
    return folder


def test_headings_have_githubs_anchors(site: Path) -> None:
    missing = []
    for page in ROOT.glob("docs/*/*.md"):
        name = "index" if page.stem == "README" else page.stem
        html = (site / page.parent.name / f"{name}.html").read_text()
        anchors = set(re.findall(r'<h\d id="([^"]*)"', html))
        missing += [f"{page.name}#{anchor}" for anchor in read_anchors(page) - anchors]

    assert missing == []


def test_file_outside_docs_has_a_page(site: Path) -> None:
    assert "services" in (site / "source/examples/shop/compose.yaml.html").read_text()


@pytest.mark.skipif(shutil.which("chromium") is None, reason="needs chromium")
def test_search_works_from_files_without_a_request_to_any_host(site: Path) -> None:
    urls = []
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_context(offline=True).new_page()
        page.on("request", lambda request: urls.append(request.url))
        page.goto((site / "index.html").as_uri())

        page.get_by_role("textbox", name="Search").press_sequentially("canary")

        result = page.locator('.md-search-result a[href*="guides/canary.html"]').first
        expect(result).to_be_attached(timeout=60_000)
    assert [url for url in urls if not url.startswith(("file:", "data:"))] == []
