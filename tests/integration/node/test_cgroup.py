"""Moving processes between real cgroups."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from engine.runtime.adapters.cgroup import MigrationWarmup, move_to_cgroup
from tests.support.waiting import TIMEOUT_SCALE

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="groups belong to root")


def read_own_cgroups() -> str:
    """Return the cgroups of this process."""
    return Path("/proc/self/cgroup").read_text()


async def test_migration_warmup_does_not_change_our_cgroups() -> None:
    before = read_own_cgroups()
    warmup = MigrationWarmup()

    warmup.prepare()
    async with asyncio.timeout(5 * TIMEOUT_SCALE):
        await warmup.wait()

    assert read_own_cgroups() == before


async def test_migration_warmup_tolerates_a_host_without_cgroups(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("engine.runtime.adapters.cgroup.MOUNT", Path("/nonexistent"))
    warmup = MigrationWarmup()

    warmup.prepare()

    async with asyncio.timeout(5 * TIMEOUT_SCALE):
        await warmup.wait()


@pytest.fixture
def sleeper() -> Iterator[subprocess.Popen[bytes]]:
    """Yield a process to move, and remove its cgroups afterwards."""
    process = subprocess.Popen(["sleep", "600"])
    yield process
    process.kill()
    process.wait()
    for pattern in (f"skep-{process.pid}", f"*/skep-{process.pid}"):
        for cgroup in Path("/sys/fs/cgroup").glob(pattern):
            (cgroup / "monitors").rmdir()
            cgroup.rmdir()


def test_monitor_leaves_the_daemon_cgroup_in_every_hierarchy(
    sleeper: subprocess.Popen[bytes],
) -> None:
    """Kubernetes may kill a pod's processes through any hierarchy."""
    cgroup = f"/skep-{sleeper.pid}/monitors"

    move_to_cgroup(cgroup, sleeper.pid)

    lines = Path(f"/proc/{sleeper.pid}/cgroup").read_text().splitlines()
    assert {line.split(":", 2)[2] for line in lines} == {cgroup}
