"""Fail the run for a skip that nothing allows, so that a failed installation cannot hide tests."""

from __future__ import annotations

import os
import re
from collections import Counter
from functools import cache
from pathlib import Path

import pytest

# `make test` writes the programs that it cannot install on this machine into this file.
LEFT_OUT_FILE = Path(__file__).parents[2] / "build/left-out"

_ALLOWED = (
    # Other targets run these tests.
    r".*make (test-(soak|chaos|clients|keycloak|vm)|helm-(lint|test))\b.*",
    "needs VM_LSM=selinux",
    # The machine lacks something that no package installs.
    "this kernel has (IPsec ESP|WireGuard)",
    ".*the kernel (has no|lacks) .*",
    "binfmt_misc cannot be mounted: .*",
    "needs IPv6",
    "needs a disk",
    "needs loop devices and .*",
    "needs twice as many descriptors for the clients",
    "needs root and systemd's journal",
    "needs systemd-creds",
    # The tests use the machine's docker command, and an old buildx on purpose.
    r"needs (docker 28|a docker command of version \d+ or newer)",
    "this buildx knows no history",
    # Other projects' files, which this repository does not include.
    r"needs the Engine API's swagger\.yaml in \$SKEP_SWAGGER",
    "the public scenarios are not available",
)


def is_allowed(reason: str, left_out: list[str]) -> bool:
    """Return whether a test may be skipped for this reason, without the programs in `left_out`."""
    for_programs = [rf"(needs {name}(?![\w-])|{name} is not installed).*" for name in left_out]
    return any(re.fullmatch(pattern, reason, re.DOTALL) for pattern in (*_ALLOWED, *for_programs))


def find_refused_reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    """Return the reason of a skip that nothing allows; "" for any other report."""
    if not report.skipped or hasattr(report, "wasxfail"):
        return ""
    reason = report.longrepr[2].removeprefix("Skipped: ")
    return "" if is_allowed(reason, _read_left_out()) else reason or "no reason"


@cache
def _read_left_out() -> list[str]:
    return LEFT_OUT_FILE.read_text().split() if LEFT_OUT_FILE.exists() else []


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--strict-skips", action="store_true", help="fail for a skip that no list allows"
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("strict_skips") and not hasattr(config, "workerinput"):
        config.pluginmanager.register(_SkipCheck())


class _SkipCheck:
    def __init__(self) -> None:
        self._left_out = _read_left_out()
        self._refused: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        if reason := find_refused_reason(report):
            self._refused[f"{report.nodeid.partition('::')[0]}: {reason}"] += 1

    pytest_collectreport = pytest_runtest_logreport

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if self._refused and os.geteuid() == 0 and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if self._left_out:
            terminalreporter.write_line(f"Left out: the tests of {', '.join(self._left_out)}.")
        if self._refused and os.geteuid() != 0:
            terminalreporter.write_line(
                f"Left out: {self._refused.total()} tests that need root, or its installations."
            )
        elif self._refused:
            terminalreporter.section("skips that tests/suite/skips.py does not allow", red=True)
            for skip, count in self._refused.items():
                terminalreporter.write_line(f"[{count}] {skip}")
