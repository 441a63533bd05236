"""Follow a container to its exit, and what comes after it."""

from __future__ import annotations

import asyncio

from api.types.containers import HostConfig, RestartPolicy
from engine.containers.remove import remove
from engine.containers.wait import wait
from engine.core.containers.container_state import Status
from tests.fakes.node import Daemon, settled
from tests.unit.engine.containers.lifecycle import VOLUMES, exits, make, run


async def test_a_whole_life_leaves_nothing(daemon: Daemon) -> None:
    """Create, start, exit, remove: every tree, mount, bundle and namespace goes."""
    before = set(daemon.machine.records.documents)
    container_id = await run(daemon, VOLUMES)
    await exits(daemon, container_id, 3)
    state = daemon.store.get(container_id).state

    await remove(daemon.env, container_id, volumes=True)

    assert (Status.EXITED, 3, 0) == (state.status, state.exit_code, state.pid)
    assert daemon.machine.held == set()
    assert daemon.machine.disk.present == {"named"}
    assert set(daemon.machine.records.documents) - before == {("volume", "named")}
    assert ["create", "start", "die", "destroy"] == daemon.actions()


async def test_auto_remove_tells_the_exit_code_and_frees_the_name(daemon: Daemon) -> None:
    """Who hears of the removal can use the name, and finds the anonymous volume gone."""
    container_id = await run(daemon, HostConfig(AutoRemove=True, Binds=["/v"]))
    removed = asyncio.ensure_future(wait(daemon.env, container_id, "removed")())
    await settled()
    daemon.monitor.end(container_id, 5)

    answer = await removed

    assert 5 == answer.StatusCode
    assert daemon.machine.disk.present == set()
    await make(daemon)


async def test_a_lost_monitor_ends_its_container_before_anybody_is_told(daemon: Daemon) -> None:
    """A container that counts as exited must not run on."""
    container_id = await run(daemon)
    answer = wait(daemon.env, container_id)

    daemon.monitor.end(container_id, None)

    assert 137 == (await answer()).StatusCode
    assert container_id not in daemon.machine.keys("state")


async def test_a_restart_policy_starts_again_after_its_back_off(daemon: Daemon) -> None:
    """on-failure:1 is two tries; in between the state is restarting."""
    policy = RestartPolicy("on-failure", 1)
    container_id = await run(daemon, HostConfig(RestartPolicy=policy))
    await exits(daemon, container_id, 1)
    between = daemon.store.get(container_id).state.status
    daemon.machine.clock.advance(0.2)
    await settled()
    again = daemon.store.get(container_id)
    await exits(daemon, container_id, 1)

    assert (Status.RESTARTING, Status.RUNNING) == (between, again.state.status)
    assert 1 == again.restart_count
    assert Status.EXITED is daemon.store.get(container_id).state.status
