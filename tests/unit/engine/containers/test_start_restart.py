"""Restart containers."""

from __future__ import annotations

from engine.containers.core.container_state import Status
from engine.containers.start import restart
from skep.api.types.containers import HostConfig
from tests.fakes.node import Daemon
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import run_container


async def test_restart_keeps_an_auto_remove_container(daemon: Daemon) -> None:
    """Only an exit that is not part of a restart removes it."""
    container_id = await run_container(daemon, HostConfig(AutoRemove=True))
    await run_ready_tasks()

    await restart(daemon.env, container_id)

    assert Status.RUNNING is daemon.store.get(container_id).state.status
    assert daemon.actions()[-1] == "restart"
