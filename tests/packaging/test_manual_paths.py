"""Paths of the manual that messages and packages use lead to pages, also those of old releases."""

from __future__ import annotations

import re
import subprocess
import tomllib
from pathlib import Path

import pytest

from skep.api.labels.registry import LABELS
from tests.manual.pages import ROOT, STUBS, read_anchors, to_anchor
from tests.support.source_packages import PACKAGES

# The releases 0.1.0 to 0.3.0, and the last commit with all pages in one folder.
OLD_COMMITS = ("a8080a0", "8131e9b", "f1612842", "985580cf8")
# The pages that their messages and charts name.
PRINTED_NAMES = {
    "cluster-setup.md",
    "compatibility-levels.md",
    "configuration.md",
    "kubernetes.md",
    "prometheus.md",
    "scale.md",
}
_PATH = re.compile(r'(?:"([^"\n]+)" in )?(?<!\w/)(?<!\'s )docs/([\w/-]+\.md)(?:#([\w-]+))?')
needs_repository = pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs the repository")


def run_git(*arguments: str) -> list[str]:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).splitlines()


def is_valid(page: str, anchor: str) -> bool:
    path = ROOT / "docs" / page
    return path.is_file() and path not in STUBS and (not anchor or anchor in read_anchors(path))


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the package's /usr/share/doc/skep, with a site of one page."""
    doc, site = tmp_path_factory.mktemp("doc"), tmp_path_factory.mktemp("site")
    (site / "index.html").touch()
    subprocess.run([ROOT / "packaging/deb/add_manual.sh", doc, site], check=True)
    return doc


@needs_repository
def test_source_and_chart_name_existing_pages_and_headings() -> None:
    folders = (*PACKAGES, "examples", "helm", "packaging", ":!*.md", ":!skep/dashboard/static")
    lines = run_git("grep", "-I", "docs/", "--", *folders)

    broken = [
        line
        for line in lines
        for heading, page, anchor in _PATH.findall(line)
        if not is_valid(page, anchor or to_anchor(heading))
    ]

    assert broken == []


def test_labels_name_existing_pages_and_headings() -> None:
    pages = {label.topic.page for label in LABELS.values()}

    assert [page for page in pages if not is_valid(*page.partition("#")[::2])] == []


def test_each_printed_name_has_a_stub_with_a_link() -> None:
    assert {stub.name for stub in STUBS if "](" in stub.read_text()} == PRINTED_NAMES


@needs_repository
@pytest.mark.parametrize("commit", OLD_COMMITS)
def test_package_keeps_each_page_name_of_a_release(commit: str, installed: Path) -> None:
    paths = run_git("ls-tree", "--name-only", commit, "docs/")
    names = ["README.md", *(Path(path).name for path in paths if path.endswith(".md"))]

    assert [name for name in names if not (installed / name).is_file()] == []


@needs_repository
@pytest.mark.parametrize("commit", ["6e62e7b70", "834e5ac34"], ids=["0.4.0", "0.5.0"])
def test_package_keeps_each_page_of_a_later_release(commit: str, installed: Path) -> None:
    paths = run_git("ls-tree", "-r", "--name-only", commit, "docs/")

    assert [path for path in paths if not (installed / path).is_file()] == []


def test_package_has_the_whole_manual_and_the_site(installed: Path) -> None:
    files = [path.relative_to(ROOT) for path in ROOT.glob("docs/**/*") if path.is_file()]

    assert [file for file in [*files, "html/index.html"] if not (installed / file).is_file()] == []


def test_wheel_lists_the_whole_manual() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    installed_paths = {
        f"{folder}/{path.name}"
        for folder, patterns in project["tool"]["setuptools"]["data-files"].items()
        for pattern in patterns
        for path in ROOT.glob(pattern)
    }

    files = [path.relative_to(ROOT) for path in ROOT.glob("docs/**/*") if path.is_file()]
    assert {f"share/skep/{file}" for file in files} - installed_paths == set()
