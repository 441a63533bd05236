"""Find the leader among managers' processes, and restart them."""

from __future__ import annotations

from pathlib import Path

from tests.integration.managers.conftest import is_settled
from tests.integration.managers.process import ManagerProcess
from tests.support.waiting import wait_until


def find_leader(managers: list[ManagerProcess]) -> ManagerProcess:
    wait_until(
        lambda: all(is_settled(manager, len(managers)) for manager in managers), timeout_s=60
    )
    statuses = [manager.get("/cluster/status") for manager in managers]
    leaders = (status["NodeID"] == status["LeaderID"] for status in statuses)
    return next(
        (manager for manager, leads in zip(managers, leaders, strict=True) if leads), managers[0]
    )


def restart_on(manager: ManagerProcess, release: Path | None) -> None:
    assert manager.stop() == 0
    manager.release = release
    assert manager.start()["ready"]
