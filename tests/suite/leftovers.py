"""Fail the run if it leaves files of an engine in /run, where a real node would find them."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest

_PATTERNS = ("skep*", "docker*", "containerd*", "runc*", "crun*")
# A real dockerd creates these, whatever its options. All workers share them, so no test can remove
# them. Children come before their parents.
_DOCKERD_DIRECTORIES = ("containerd/s", "containerd", "docker/plugins", "docker")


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
        self._remove_dockerd_directories()
        self._leftovers = self._list_files() - self._old_files
        if self._leftovers and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._leftovers:
            terminalreporter.section("files that the tests left behind", red=True)
            for path in sorted(self._leftovers):
                terminalreporter.write_line(str(path))

    def _remove_dockerd_directories(self) -> None:
        for path in (self._directory / name for name in _DOCKERD_DIRECTORIES):
            if self._old_files.isdisjoint((path, path.parent)):
                with suppress(OSError):  # a directory with files stays, and is reported
                    path.rmdir()

    def _list_files(self) -> set[Path]:
        return {path for pattern in _PATTERNS for path in self._directory.glob(pattern)}
