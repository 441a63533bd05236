"""Prepare commands for running containers."""

from __future__ import annotations

import pytest

from api.errors import Conflict, InvalidArgument
from api.types.exec import ExecCreateRequest
from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from engine.core.containers.container_state import NotRunning, Status
from tests.fakes.container_io import CONTAINER_ID, World
from tests.unit.engine.containers.execs import DETACHED, LIST


@pytest.mark.parametrize(
    "request_",
    [
        ExecCreateRequest(),
        ExecCreateRequest(Cmd=[]),
        ExecCreateRequest(Cmd=["ls"], Env=["=x"]),
        ExecCreateRequest(Cmd=["ls"], Env=["a\0=x"]),
        ExecCreateRequest(Cmd=["ls"], DetachKeys="ctrl-!"),
    ],
)
async def test_requests_that_make_no_sense_are_refused(
    world: World, request_: ExecCreateRequest
) -> None:
    """400, and no instance is left."""
    with pytest.raises(InvalidArgument):
        await exec_create(world.env, "web", request_)

    assert world.live.of(CONTAINER_ID).execs == {}


@pytest.mark.parametrize("status", [Status.CREATED, Status.EXITED, Status.DEAD])
async def test_container_without_process_is_a_conflict(world: World, status: Status) -> None:
    """409."""
    world.become(status)

    with pytest.raises(NotRunning):
        await exec_create(world.env, "web", LIST)


async def test_paused_container_is_a_conflict_at_create_and_at_start(world: World) -> None:
    """A process could be started in a frozen group, and would never run."""
    exec_id = await exec_create(world.env, "web", LIST)
    world.become(Status.PAUSED)

    with pytest.raises(Conflict, match="is paused, unpause the container before exec"):
        await exec_create(world.env, "web", LIST)
    with pytest.raises(Conflict, match="is paused, unpause the container before exec"):
        await exec_start(world.env, exec_id, DETACHED)
