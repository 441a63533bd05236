"""A manager that is started early goes to the node that asks for it, or is stopped."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from agent.swarm.adapters import manager_process
from agent.swarm.adapters.manager_process import SubprocessLauncher
from agent.swarm.ports.manager import ManagerArguments

ARGUMENTS = ManagerArguments(state_dir=Path("/unused"), listen="", advertise="")
# Stands in for the manager: it reads its input, reports its process ID as the node's, and waits.
_PROGRAM = [
    "sh",
    "-c",
    'read _; echo "{\\"ready\\": true, \\"node_id\\": \\"$$\\"}"; exec sleep 60',
]


@pytest.fixture
def launcher(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SubprocessLauncher:
    monkeypatch.setattr(manager_process, "build_command", lambda *_: _PROGRAM)
    return SubprocessLauncher(tmp_path / "manager.sock")


async def test_launch_takes_over_the_early_manager(launcher: SubprocessLauncher) -> None:
    async with launcher.prestart_manager(ARGUMENTS):
        early = launcher._prestarted[ARGUMENTS]
        manager = await launcher.launch(ARGUMENTS)
    os.kill(int((await manager.wait_ready()).node_id), signal.SIGKILL)

    assert manager is early
    assert (await manager.wait_exit()).code == -signal.SIGKILL


async def test_unclaimed_manager_is_stopped(launcher: SubprocessLauncher) -> None:
    async with launcher.prestart_manager(ARGUMENTS):
        early = launcher._prestarted[ARGUMENTS]

    assert (await early.wait_exit()).code == -signal.SIGTERM
