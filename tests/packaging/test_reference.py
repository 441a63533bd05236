"""The generated reference is fresh, and complete where no table guarantees it."""

from __future__ import annotations

import importlib
import re
from collections.abc import Callable, Mapping

import pytest

from skep.api.access.table import OPERATIONS
from skep.client.command_table import ENTRIES
from tests.manual.pages import GENERATED_PAGES, PAGES, ROOT
from tests.support.monitoring_files import DASHBOARD_FILE, RULES_FILE
from tests.support.source_packages import find_source_files

GENERATED_FILES = sorted(
    [
        *(f"docs/reference/{name}" for name in (*GENERATED_PAGES, "upgrade-notes.md")),
        "docs/reference/stacks.md",
        "docs/reference/verdicts.md",
        "packaging/skep.1",
    ]
)


@pytest.fixture
def generators(monkeypatch: pytest.MonkeyPatch) -> Mapping[str, Callable[[], str]]:
    monkeypatch.syspath_prepend(ROOT / "packaging")
    return importlib.import_module("reference.files").FILES


def read_first_column(page: str) -> set[str]:
    return set(re.findall(r"^\| `([^`]+)`", PAGES[page].read_text(), re.MULTILINE))


@pytest.mark.parametrize("name", GENERATED_FILES)
def test_generated_file_is_fresh(name: str, generators) -> None:
    assert (ROOT / name).read_text() == generators[name](), "run: make reference"


def test_every_generated_file_is_checked(generators) -> None:
    assert sorted(generators) == GENERATED_FILES


def test_every_command_has_a_section() -> None:
    headings = re.findall(r"^#+ skep (.*)", PAGES["commands.md"].read_text(), re.MULTILINE)

    assert headings == list(ENTRIES)


def test_every_operation_has_a_row() -> None:
    routes = {operation.route.replace(":path}", "}") for operation in OPERATIONS}

    assert read_first_column("operations.md") == routes


def test_every_metric_of_the_alerts_and_the_dashboard_has_a_row() -> None:
    text = RULES_FILE.read_text() + DASHBOARD_FILE.read_text()
    names = {re.sub("_(bucket|count|sum)$", "", name) for name in re.findall(r"\bskep_\w+", text)}

    assert names - read_first_column("metrics.md") == set()


def test_every_metric_name_in_the_source_has_a_row() -> None:
    """The generator lists the collectors, so it could miss a new one. A name may be a prefix."""
    sources = [text for file in find_source_files("*.py") if "Gauge" in (text := file.read_text())]
    names = {name for text in sources for name in re.findall(r'"(skep_\w+)', text)}
    rows = read_first_column("metrics.md")

    assert names
    assert [name for name in names if not any(row.startswith(name) for row in rows)] == []
