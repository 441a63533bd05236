"""Fixtures of the tests with third-party programs.

SKEP_CLIENT_TESTS names the daemon: `skep`, or `dockerd` to tell a program's fault from Skep's.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clients.machine import Machine, reset, start_machine

_DAEMON = os.environ.get("SKEP_CLIENT_TESTS", "")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip these tests unless SKEP_CLIENT_TESTS is set."""
    here = Path(__file__).parent
    for item in items:
        if here in item.path.parents:
            item.add_marker(pytest.mark.skipif(not _DAEMON, reason="run by make test-clients"))
            item.add_marker(pytest.mark.timeout(900))


@pytest.fixture(scope="session")
def _shared_machine() -> Iterator[Machine]:
    assert os.geteuid() == 0, "these tests need root"
    with start_machine(is_dockerd=_DAEMON == "dockerd") as machine:
        yield machine


@pytest.fixture
def machine(_shared_machine: Machine, tmp_path: Path) -> Iterator[Machine]:
    """Provide the node without images; the test fails if the daemon logs a traceback."""
    host = _shared_machine.host
    log_offset = host.log.stat().st_size
    yield Machine(host, tmp_path)
    reset(_shared_machine)
    log = host.log.read_bytes()[log_offset:].decode(errors="replace")
    assert "Traceback" not in log, log
