"""Inspect commands, until they are forgotten."""

from __future__ import annotations

import pytest

from api.errors import NoSuchExec
from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from tests.fakes.container_io import CONTAINER_ID, World
from tests.unit.engine.containers.execs import DETACHED, LIST, inspect, settle


async def test_ended_commands_are_forgotten_after_five_minutes(world: World) -> None:
    """A container that is probed every second must not fill the memory."""
    exec_id = await exec_create(world.env, "web", LIST)
    await exec_start(world.env, exec_id, DETACHED)
    world.monitor.exit(world.monitor.execs[0].directory)
    await settle()

    world.clock.advance(301)
    await settle()

    with pytest.raises(NoSuchExec):
        await inspect(world, exec_id)


async def test_removed_container_takes_its_commands_along(world: World) -> None:
    """And the end of the command, which comes later, harms nobody."""
    exec_id = await exec_create(world.env, "web", LIST)
    await exec_start(world.env, exec_id, DETACHED)

    world.store.hide(CONTAINER_ID)
    world.live.forget(CONTAINER_ID)
    world.monitor.exit(world.monitor.execs[0].directory, 137)
    await settle()

    with pytest.raises(NoSuchExec):
        await inspect(world, exec_id)
    assert "exec_die" not in world.events.actions
