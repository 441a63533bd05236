"""Handle a container's exit: cleanup, AutoRemove and restart policies."""

from __future__ import annotations

import asyncio

from engine.containers.core.container_state import Status
from engine.containers.remove import remove
from engine.containers.wait import wait
from skep.api.types.containers import HostConfig, RestartPolicy
from tests.fakes.node import Daemon
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.lifecycle import (
    VOLUMES,
    create_container,
    exit_container,
    run_container,
)


async def test_full_lifecycle_leaks_nothing(daemon: Daemon) -> None:
    """After create, start, exit and remove, no layer, mount, bundle or namespace remains."""
    before = set(daemon.machine.records.documents)
    container_id = await run_container(daemon, VOLUMES)
    await exit_container(daemon, container_id, 3)
    state = daemon.store.get(container_id).state

    await remove(daemon.env, container_id, volumes=True)

    assert (state.status, state.exit_code, state.pid) == (Status.EXITED, 3, 0)
    assert daemon.machine.held == set()
    assert daemon.machine.disk.present == {"named"}
    assert set(daemon.machine.records.documents) - before == {("volume", "named")}
    assert daemon.actions() == ["create", "start", "die", "destroy"]


async def test_auto_remove_reports_the_exit_code_and_frees_the_name(daemon: Daemon) -> None:
    """When a waiter sees the removal, the name is free and the anonymous volume is gone."""
    container_id = await run_container(daemon, HostConfig(AutoRemove=True, Binds=["/v"]))
    removed = asyncio.ensure_future(wait(daemon.env, container_id, "removed")())
    await run_ready_tasks()
    daemon.monitor.end(container_id, 5)

    response = await removed

    assert response.StatusCode == 5
    assert daemon.machine.disk.present == set()
    await create_container(daemon)


async def test_container_is_killed_before_a_lost_monitor_is_reported(daemon: Daemon) -> None:
    """A container that is reported as exited must not keep running."""
    container_id = await run_container(daemon)
    response = wait(daemon.env, container_id)

    daemon.monitor.end(container_id, None)

    assert (await response()).StatusCode == 137
    assert container_id not in daemon.machine.keys("state")


async def test_restart_policy_restarts_after_the_back_off(daemon: Daemon) -> None:
    """`on-failure:1` allows two runs; the status is `restarting` in between."""
    policy = RestartPolicy("on-failure", 1)
    container_id = await run_container(daemon, HostConfig(RestartPolicy=policy))
    await exit_container(daemon, container_id, 1)
    between = daemon.store.get(container_id).state.status
    daemon.machine.clock.advance(0.2)
    await run_ready_tasks()
    again = daemon.store.get(container_id)
    await exit_container(daemon, container_id, 1)

    assert (between, again.state.status) == (Status.RESTARTING, Status.RUNNING)
    assert again.restart_count == 1
    assert Status.EXITED is daemon.store.get(container_id).state.status


async def test_each_oom_is_reported_while_the_container_runs(daemon: Daemon) -> None:
    container_id = await run_container(daemon)

    for _ in range(2):
        daemon.monitor.run_out_of_memory(container_id)
        await run_ready_tasks()
    state = daemon.store.get(container_id).state
    await exit_container(daemon, container_id, 0)

    assert (state.status, state.oom_killed) == (Status.RUNNING, True)
    assert daemon.actions() == ["create", "start", "oom", "oom", "die"]
    assert daemon.store.get(container_id).state.oom_killed


async def test_oom_that_ends_the_container_is_reported_once_before_the_exit(daemon: Daemon) -> None:
    container_id = await run_container(daemon)
    await run_ready_tasks()

    daemon.monitor.run_out_of_memory(container_id)
    await exit_container(daemon, container_id, 137)

    assert daemon.actions() == ["create", "start", "oom", "die"]


async def test_oom_while_the_daemon_was_down_is_reported_once(daemon: Daemon) -> None:
    container_id = await run_container(daemon)
    await run_ready_tasks()
    await daemon.kill()
    daemon.monitor.run_out_of_memory(container_id)

    actions = []
    for _ in range(2):
        restarted = Daemon(daemon.machine)
        await restarted.boot()
        await run_ready_tasks()
        await restarted.kill()
        actions.append(restarted.actions())

    assert actions == [["oom"], []]


async def test_restart_policy_applies_although_the_exit_cannot_be_saved(daemon: Daemon) -> None:
    container_id = await run_container(daemon, HostConfig(RestartPolicy=RestartPolicy("always")))
    daemon.machine.records.is_failing = True

    await exit_container(daemon, container_id, 1)

    daemon.machine.records.is_failing = False
    assert daemon.env.tracker.get_or_create(container_id).restart_task is not None
