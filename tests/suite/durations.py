"""Record how long each test file takes, with its fixtures, and name the slowest files."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

import pytest

_SHOWN_FILES = 15


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--file-durations", type=Path, metavar="PATH", help="write each test file's seconds there"
    )


def pytest_configure(config: pytest.Config) -> None:
    if (path := config.getoption("file_durations")) and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_Recorder(path))


class _Recorder:
    def __init__(self, path: Path) -> None:
        self._path = path
        self._seconds: defaultdict[str, float] = defaultdict(float)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._seconds[report.nodeid.partition("::")[0]] += report.duration

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        slowest_first = sorted(self._seconds.items(), key=lambda entry: -entry[1])
        lines = [f"{seconds:7.1f} s  {file}\n" for file, seconds in slowest_first]
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._path.write_text("".join(lines))
        terminalreporter.section(f"slowest files (all are in {self._path})")
        terminalreporter.write("".join(lines[:_SHOWN_FILES]))
