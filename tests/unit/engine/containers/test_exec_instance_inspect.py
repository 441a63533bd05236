"""Inspect exec instances until they expire."""

from __future__ import annotations

import pytest

from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from skep.api.errors import NoSuchExec
from tests.fakes.container_io import CONTAINER_ID, ContainerHarness
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.execs import DETACHED, LIST, inspect


async def test_finished_exec_expires_after_five_minutes(harness: ContainerHarness) -> None:
    """A container that gets an exec every second must not exhaust memory."""
    exec_id = await exec_create(harness.env, "web", LIST)
    await exec_start(harness.env, exec_id, DETACHED)
    harness.monitor.exit(harness.monitor.execs[0].directory)
    await run_ready_tasks()

    harness.clock.advance(301)
    await run_ready_tasks()

    with pytest.raises(NoSuchExec):
        await inspect(harness, exec_id)


async def test_removing_a_container_removes_its_execs(harness: ContainerHarness) -> None:
    """The exec's later exit is ignored."""
    exec_id = await exec_create(harness.env, "web", LIST)
    await exec_start(harness.env, exec_id, DETACHED)

    harness.store.hide(CONTAINER_ID)
    harness.tracker.forget(CONTAINER_ID)
    harness.monitor.exit(harness.monitor.execs[0].directory, 137)
    await run_ready_tasks()

    with pytest.raises(NoSuchExec):
        await inspect(harness, exec_id)
    assert "exec_die" not in harness.events.actions
