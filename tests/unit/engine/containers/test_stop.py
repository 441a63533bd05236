"""Stop containers."""

from __future__ import annotations

import pytest

from engine.containers.core.container_state import Status
from engine.containers.stop import stop
from skep.api.errors import NotModified
from skep.api.types.containers import HostConfig, RestartPolicy
from tests.fakes.node import Daemon
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import create_container, exit_container, run_container


async def test_stop_sends_sigterm_then_sigkill(daemon: Daemon) -> None:
    """A process that ignores TERM gets KILL after the timeout."""
    container_id = await run_container(daemon)
    daemon.runtime.fatal_signals = {9}
    await run_ready_tasks()

    await stop(daemon.env, container_id, timeout_s=0)

    assert daemon.runtime.signals == [15, 9]
    assert daemon.store.get(container_id).state.exit_code == 137
    assert daemon.actions() == ["create", "start", "kill", "kill", "die", "stop"]


async def test_stopping_a_stopped_container_is_not_modified(daemon: Daemon) -> None:
    container_id = await create_container(daemon)

    with pytest.raises(NotModified):
        await stop(daemon.env, container_id)


async def test_stop_during_back_off_cancels_the_restart(daemon: Daemon) -> None:
    container_id = await run_container(daemon, HostConfig(RestartPolicy=RestartPolicy("always")))
    await exit_container(daemon, container_id, 1)

    await stop(daemon.env, container_id)
    daemon.machine.clock.advance(100)
    await run_ready_tasks()

    assert Status.EXITED is daemon.store.get(container_id).state.status
