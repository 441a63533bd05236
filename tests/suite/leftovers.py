"""Fail the run if it leaves files of an engine in /run, where a real node would find them."""

from __future__ import annotations

from pathlib import Path

import pytest

_PATTERNS = ("skep*", "docker*", "containerd*", "runc*", "crun*")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--check-leftovers", type=Path, metavar="PATH", help="fail for an engine's new files there"
    )


def pytest_configure(config: pytest.Config) -> None:
    if (directory := config.getoption("check_leftovers")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_LeftoverCheck(directory))


class _LeftoverCheck:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._old_files = self._list_files()
        self._leftovers: set[Path] = set()

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self._leftovers = self._list_files() - self._old_files
        if self._leftovers and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._leftovers:
            terminalreporter.section("files that the tests left behind", red=True)
            for path in sorted(self._leftovers):
                terminalreporter.write_line(str(path))

    def _list_files(self) -> set[Path]:
        return {path for pattern in _PATTERNS for path in self._directory.glob(pattern)}
