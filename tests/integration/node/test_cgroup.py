"""Moves between control groups, on the kernel's own."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.adapters.runtime.cgroup import MigrationWarmup
from engine.adapters.runtime.monitor_cgroup import move_to_cgroup
from tests.integration.node.node import TIMEOUT_SCALE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="groups belong to root")


def groups() -> str:
    """Return the groups that we are in."""
    return Path("/proc/self/cgroup").read_text()


async def test_preparing_moves_leaves_us_in_our_groups() -> None:
    before = groups()
    moves = MigrationWarmup()

    moves.prepare()
    async with asyncio.timeout(5 * TIMEOUT_SCALE):
        await moves.done()

    assert groups() == before


async def test_a_host_without_groups_is_no_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("engine.adapters.runtime.cgroup.MOUNT", Path("/nonexistent"))
    moves = MigrationWarmup()

    moves.prepare()

    async with asyncio.timeout(5 * TIMEOUT_SCALE):
        await moves.done()


@pytest.fixture
def sleeper() -> Iterator[subprocess.Popen[bytes]]:
    """Lend a process that may move; what groups it makes are removed."""
    process = subprocess.Popen(["sleep", "600"])
    yield process
    process.kill()
    process.wait()
    for pattern in (f"skep-{process.pid}", f"*/skep-{process.pid}"):
        for group in Path("/sys/fs/cgroup").glob(pattern):
            (group / "monitors").rmdir()
            group.rmdir()


def test_a_monitor_leaves_the_groups_of_its_daemon(sleeper: subprocess.Popen[bytes]) -> None:
    """In every hierarchy: a pod's end kills by any of them."""
    group = f"/skep-{sleeper.pid}/monitors"

    move_to_cgroup(group, sleeper.pid)

    lines = Path(f"/proc/{sleeper.pid}/cgroup").read_text().splitlines()
    assert {group} == {line.split(":", 2)[2] for line in lines}
