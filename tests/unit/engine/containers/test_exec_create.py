"""Create exec instances."""

from __future__ import annotations

import pytest

from engine.containers.core.container_state import NotRunning, Status
from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.exec import ExecCreateRequest
from tests.fakes.container_io import CONTAINER_ID, ContainerHarness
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
async def test_invalid_exec_request_creates_no_instance(
    harness: ContainerHarness, request_: ExecCreateRequest
) -> None:
    with pytest.raises(InvalidArgument):
        await exec_create(harness.env, "web", request_)

    assert harness.tracker.get_or_create(CONTAINER_ID).execs == {}


@pytest.mark.parametrize("status", [Status.CREATED, Status.EXITED, Status.DEAD])
async def test_container_without_process_is_a_conflict(
    harness: ContainerHarness, status: Status
) -> None:
    harness.set_status(status)

    with pytest.raises(NotRunning):
        await exec_create(harness.env, "web", LIST)


async def test_paused_container_is_a_conflict_at_create_and_at_start(
    harness: ContainerHarness,
) -> None:
    """A process started in a frozen cgroup would never run."""
    exec_id = await exec_create(harness.env, "web", LIST)
    harness.set_status(Status.PAUSED)

    with pytest.raises(Conflict, match="is paused, unpause the container before exec"):
        await exec_create(harness.env, "web", LIST)
    with pytest.raises(Conflict, match="is paused, unpause the container before exec"):
        await exec_start(harness.env, exec_id, DETACHED)
