"""Resize the terminals of commands."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import Conflict
from engine.containers.exec_create import exec_create
from engine.containers.exec_resize import exec_resize
from engine.containers.exec_start import exec_start
from tests.fakes.client import FakeClient
from tests.fakes.container_io import World
from tests.unit.engine.containers.execs import DETACHED, SHELL, attached, settle


async def test_size_waits_for_the_start(world: World) -> None:
    """The CLI sends the first size while the command is on its way up."""
    exec_id = await exec_create(world.env, "web", SHELL)
    resizing = asyncio.ensure_future(exec_resize(world.env, exec_id, 40, 120))
    await asyncio.sleep(0)

    serving = await attached(world, exec_id, FakeClient(), tty=True)
    await resizing

    assert world.monitor.sizes == [(world.monitor.execs[0].directory, 40, 120)]
    serving.cancel()


async def test_resizing_an_ended_command_is_a_conflict(world: World) -> None:
    """There is no terminal any more."""
    exec_id = await exec_create(world.env, "web", SHELL)
    await exec_start(world.env, exec_id, DETACHED)
    world.monitor.exit(world.monitor.execs[0].directory)
    await settle()

    with pytest.raises(Conflict, match="cannot resize a stopped exec"):
        await exec_resize(world.env, exec_id, 1, 1)
