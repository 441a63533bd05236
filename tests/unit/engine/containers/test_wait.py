"""Wait for containers."""

from __future__ import annotations

import asyncio

from engine.containers.start import start
from engine.containers.wait import wait
from skep.api.types.containers import HostConfig
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import create_container, exit_container, run_container


async def test_wait_returns_immediately_for_a_stopped_container(daemon: Daemon) -> None:
    """The condition `not-running` is met; `next-exit` keeps waiting."""
    container_id = await create_container(daemon)

    response = await wait(daemon.env, container_id)()
    pending = asyncio.ensure_future(wait(daemon.env, container_id, "next-exit")())
    await start(daemon.env, container_id)
    await exit_container(daemon, container_id, 9)

    assert response.StatusCode == 0
    assert (await pending).StatusCode == 9


async def test_late_wait_gets_the_exit_code_of_an_auto_removed_container(daemon: Daemon) -> None:
    container_id = await run_container(daemon, HostConfig(AutoRemove=True))
    await exit_container(daemon, container_id, 4)

    assert daemon.env.store.find(container_id) is None
    assert (await wait(daemon.env, container_id)()).StatusCode == 4
