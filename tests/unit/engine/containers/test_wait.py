"""Wait for containers."""

from __future__ import annotations

import asyncio

from api.types.containers import HostConfig
from engine.containers.start import start
from engine.containers.wait import wait
from tests.fakes.node import Daemon
from tests.unit.engine.containers.lifecycle import exits, make, run


async def test_wait_answers_at_once_for_what_does_not_run(daemon: Daemon) -> None:
    """Condition not-running; next-exit waits on."""
    container_id = await make(daemon)

    answer = await wait(daemon.env, container_id)()
    pending = asyncio.ensure_future(wait(daemon.env, container_id, "next-exit")())
    await start(daemon.env, container_id)
    await exits(daemon, container_id, 9)

    assert 0 == answer.StatusCode
    assert 9 == (await pending).StatusCode


async def test_late_wait_gets_the_exit_code_of_an_auto_removed_container(daemon: Daemon) -> None:
    container_id = await run(daemon, HostConfig(AutoRemove=True))
    await exits(daemon, container_id, 4)

    assert daemon.env.store.find(container_id) is None
    assert (await wait(daemon.env, container_id)()).StatusCode == 4
