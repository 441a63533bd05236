"""Select the tests of `make test`: those of tests/main_tests.toml, and all without daemons.

Of the latter, `make test-all` alone runs the tests with the mark `slow`, and all cases but the
first of those with the mark `slow_cases`.
"""

from __future__ import annotations

import tomllib
from functools import cache
from pathlib import Path

import pytest

_TESTS = Path(__file__).parents[1]
# Of these folders, `make test` runs only the tests that the table names.
_SLOW_FOLDERS = ("integration", "manual", "consensus", "releases", "apps")


def read_main_tests() -> dict[str, list[str]]:
    """Return each feature's tests, as FILE or FILE::TEST below tests/."""
    return tomllib.loads((_TESTS / "main_tests.toml").read_text())


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--main-tests", action="store_true", help="run only the tests of `make test`")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("main_tests"):
        config.pluginmanager.register(_MainTests())


class _MainTests:
    def __init__(self) -> None:
        self._entries = {entry for entries in read_main_tests().values() for entry in entries}
        self._files = {_TESTS / entry.partition("::")[0] for entry in self._entries}

    def pytest_ignore_collect(self, collection_path: Path) -> bool | None:
        is_slow = collection_path.is_file() and is_in_slow_folder(collection_path)
        return True if is_slow and collection_path not in self._files else None

    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        later_cases = _find_later_cases(items)
        items[:] = [item for item in items if item not in later_cases and self._is_selected(item)]

    def _is_selected(self, item: pytest.Item) -> bool:
        if is_in_slow_folder(item.path):
            return bool(self._entries & list_entries(item.nodeid))
        return not (item.get_closest_marker("slow") or item.get_closest_marker("release"))


def _find_later_cases(items: list[pytest.Item]) -> set[pytest.Item]:
    cases = [item for item in items if item.get_closest_marker("slow_cases")]
    first_cases = {case.nodeid.partition("[")[0]: case for case in reversed(cases)}
    return set(cases) - set(first_cases.values())


def list_entries(test_id: str) -> set[str]:
    """Return the entries that would select a test: its file, class, function and full name."""
    name = test_id.removeprefix("tests/")
    parts = name.partition("[")[0].split("::")
    return {name, *("::".join(parts[: length + 1]) for length in range(len(parts)))}


@cache
def is_in_slow_folder(path: Path) -> bool:
    """Return whether `make test` runs only the main tests of this file."""
    return any(path.is_relative_to(_TESTS / folder) for folder in _SLOW_FOLDERS)
