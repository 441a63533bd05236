"""Start commands in running containers."""

from __future__ import annotations

import asyncio

import pytest

from api.errors import Conflict, NoSuchExec
from api.frames import FrameDecoder, Stream
from api.types.exec import ExecCreateRequest, ExecStartRequest
from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from engine.core.errors import RuntimeFailed
from tests.fakes.client import FakeClient
from tests.fakes.container_io import World
from tests.unit.engine.containers.execs import DETACHED, LIST, SHELL, attached, inspect, settle

NOT_FOUND = RuntimeFailed(
    "OCI runtime exec failed: exec failed: unable to start container process: "
    'exec: "nosuch": executable file not found in $PATH: unknown',
    127,
)


async def test_output_then_exit_code_by_the_time_the_stream_ends(world: World) -> None:
    """The CLI asks for the exit code as soon as the connection closes."""
    exec_id = await exec_create(world.env, "web", LIST)
    client = FakeClient()
    serving = await attached(world, exec_id, client)
    assert (await inspect(world, exec_id)).Running
    directory = world.monitor.execs[0].directory

    world.monitor.streams[directory][0].output(1, b"total 0\n")
    world.monitor.exit(directory, 3)
    await serving

    assert list(FrameDecoder().feed(bytes(client.received))) == [(Stream.STDOUT, b"total 0\n")]
    after = await inspect(world, exec_id)
    assert (after.Running, after.ExitCode) == (False, 3)
    assert world.events.actions == ["exec_create: ls -l", "exec_start: ls -l", "exec_die"]


async def test_command_whose_monitor_was_killed_is_killed(world: World) -> None:
    """137, as for any other SIGKILL; it must not run on unseen."""
    exec_id = await exec_create(world.env, "web", LIST)
    serving = await attached(world, exec_id, FakeClient())

    world.monitor.exit(world.monitor.execs[0].directory, None)
    await serving

    assert 137 == (await inspect(world, exec_id)).ExitCode
    assert world.runtime.killed == [1001]


async def test_command_that_is_not_there_is_told_in_the_stream(world: World) -> None:
    """Clients print the text and take 127 from inspect."""
    exec_id = await exec_create(world.env, "web", ExecCreateRequest(Cmd=["nosuch"]))
    world.monitor.failure = NOT_FOUND
    client = FakeClient()

    await (await attached(world, exec_id, client))

    ((stream, text),) = FrameDecoder().feed(bytes(client.received))
    assert (stream, text) == (Stream.STDOUT, NOT_FOUND.message.encode() + b"\r\n")
    assert (await inspect(world, exec_id)).ExitCode == 127


async def test_detached_start_returns_while_the_command_runs(world: World) -> None:
    """`docker exec -d`."""
    exec_id = await exec_create(world.env, "web", LIST)

    assert await exec_start(world.env, exec_id, DETACHED) is None

    assert (await inspect(world, exec_id)).Running
    assert world.monitor.streams[world.monitor.execs[0].directory][0].is_closed


async def test_detached_start_that_fails_is_an_error_answer(world: World) -> None:
    """There is no stream to tell it in."""
    exec_id = await exec_create(world.env, "web", LIST)
    world.monitor.failure = NOT_FOUND

    with pytest.raises(RuntimeFailed, match="executable file not found"):
        await exec_start(world.env, exec_id, DETACHED)


async def test_second_start_is_a_conflict(world: World) -> None:
    """Before any upgrade."""
    exec_id = await exec_create(world.env, "web", LIST)
    await exec_start(world.env, exec_id, DETACHED)

    with pytest.raises(Conflict, match=f"Error: Exec command {exec_id} is already running"):
        await exec_start(world.env, exec_id, DETACHED)


async def test_client_that_vanishes_leaves_the_command_running(world: World) -> None:
    """As the reference does."""
    exec_id = await exec_create(world.env, "web", SHELL)
    client = FakeClient()
    serving = await attached(world, exec_id, client, tty=True)

    client.vanish()
    await serving

    assert (await inspect(world, exec_id)).Running
    assert world.monitor.streams[world.monitor.execs[0].directory][0].is_closed


async def test_client_that_is_cut_off_during_the_start_leaves_no_open_stream(world: World) -> None:
    """The start goes on behind; its stream has no taker."""
    exec_id = await exec_create(world.env, "web", SHELL)
    session = await exec_start(world.env, exec_id, ExecStartRequest(Tty=True))
    assert session is not None
    serving = asyncio.ensure_future(session.serve(FakeClient()))
    await asyncio.sleep(0)

    serving.cancel()
    await asyncio.gather(serving, return_exceptions=True)
    await settle()

    assert (await inspect(world, exec_id)).Running
    assert world.monitor.streams[world.monitor.execs[0].directory][0].is_closed


async def test_unknown_instance_is_not_found(world: World) -> None:
    """Docker's words."""
    with pytest.raises(NoSuchExec, match="No such exec instance: nosuch"):
        await exec_start(world.env, "nosuch", DETACHED)
