"""Fixtures that start manager processes and kill them after the test."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.integration.managers.joining import join
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until

MakeManager = Callable[[], ManagerProcess]


@pytest.fixture
def make_manager(tmp_path: Path) -> Iterator[MakeManager]:
    """Provide a factory of managers, each with its own directory."""
    managers: list[ManagerProcess] = []

    def make() -> ManagerProcess:
        managers.append(ManagerProcess(tmp_path / f"m{len(managers) + 1}"))
        return managers[-1]

    yield make
    for manager in managers:
        manager.kill()


@pytest.fixture
def manager(make_manager: MakeManager) -> ManagerProcess:
    """Provide a manager that is not started yet."""
    return make_manager()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ManagerProcess]:
    """Provide one running manager to all tests of a module; no test may damage it."""
    manager = ManagerProcess(tmp_path_factory.mktemp("cluster") / "m1")
    try:
        manager.init()
        yield manager
    finally:
        manager.kill()


@pytest.fixture
def three(make_manager: MakeManager) -> list[ManagerProcess]:
    """Provide a cluster of three managers; the first one bootstrapped it."""
    first, *others = (make_manager() for _ in range(3))
    first.init()
    for manager in others:
        join(manager, first)
    managers = [first, *others]
    wait_until(lambda: all(is_settled(manager, 3) for manager in managers))
    return managers


def is_settled(manager: ManagerProcess, size: int) -> bool:
    """Return whether a manager reports a leader and `size` voters, all reachable."""
    response = manager.request("GET", "/nodes")
    if response.status != 200:
        return False
    statuses = [node["ManagerStatus"] for node in response.json() if "ManagerStatus" in node]
    voters = manager.get("/cluster/status")["Members"]
    return (
        len(statuses) == size == sum(member["IsVoter"] for member in voters)
        and all(status["Reachability"] == "reachable" for status in statuses)
        and any(status.get("Leader") for status in statuses)
    )
