"""Start exec instances."""

from __future__ import annotations

import asyncio

import pytest

from engine.containers.core.container_state import Status
from engine.containers.exec_create import exec_create
from engine.containers.exec_start import exec_start
from engine.runtime.core.runtime_errors import RuntimeFailed
from skep.api.errors import Conflict, NoSuchExec
from skep.api.frames import Stream
from skep.api.types.exec import ExecCreateRequest, ExecStartRequest
from tests.fakes.client import FakeClient
from tests.fakes.container_io import ContainerHarness
from tests.support.frame_decoder import FrameDecoder
from tests.support.waiting import run_ready_tasks
from tests.unit.engine.containers.execs import (
    DETACHED,
    LIST,
    SHELL,
    inspect,
    start_attached,
)

NOT_FOUND = RuntimeFailed(
    "OCI runtime exec failed: exec failed: unable to start container process: "
    'exec: "nosuch": executable file not found in $PATH: unknown',
    127,
)


async def test_exit_code_is_set_when_the_stream_ends(harness: ContainerHarness) -> None:
    """The CLI requests the exit code as soon as the connection closes."""
    exec_id = await exec_create(harness.env, "web", LIST)
    client = FakeClient()
    serving = await start_attached(harness, exec_id, client)
    assert (await inspect(harness, exec_id)).Running
    directory = harness.monitor.execs[0].directory

    harness.monitor.streams[directory][0].output(1, b"total 0\n")
    harness.monitor.exit(directory, 3)
    await serving

    assert list(FrameDecoder().feed(bytes(client.received))) == [(Stream.STDOUT, b"total 0\n")]
    after = await inspect(harness, exec_id)
    assert (after.Running, after.ExitCode) == (False, 3)
    assert harness.events.actions == ["exec_create: ls -l", "exec_start: ls -l", "exec_die"]


async def test_exec_is_killed_when_its_monitor_dies(harness: ContainerHarness) -> None:
    """It must not keep running unmonitored. The exit code is 137, as after any SIGKILL."""
    exec_id = await exec_create(harness.env, "web", LIST)
    serving = await start_attached(harness, exec_id, FakeClient())

    harness.monitor.exit(harness.monitor.execs[0].directory, None)
    await serving

    assert (await inspect(harness, exec_id)).ExitCode == 137
    assert harness.runtime.killed == [1001]


async def test_missing_command_is_reported_in_the_stream(harness: ContainerHarness) -> None:
    """Clients print the text, and get exit code 127 from inspect."""
    exec_id = await exec_create(harness.env, "web", ExecCreateRequest(Cmd=["nosuch"]))
    harness.monitor.failure = NOT_FOUND
    client = FakeClient()

    await (await start_attached(harness, exec_id, client))

    ((stream, text),) = FrameDecoder().feed(bytes(client.received))
    assert (stream, text) == (Stream.STDOUT, NOT_FOUND.message.encode() + b"\r\n")
    assert (await inspect(harness, exec_id)).ExitCode == 127


async def test_detached_start_returns_while_the_command_runs(harness: ContainerHarness) -> None:
    exec_id = await exec_create(harness.env, "web", LIST)

    assert await exec_start(harness.env, exec_id, DETACHED) is None

    assert (await inspect(harness, exec_id)).Running
    assert harness.monitor.streams[harness.monitor.execs[0].directory][0].is_closed


async def test_failed_detached_start_raises(harness: ContainerHarness) -> None:
    """There is no stream to report the error in."""
    exec_id = await exec_create(harness.env, "web", LIST)
    harness.monitor.failure = NOT_FOUND

    with pytest.raises(RuntimeFailed, match="executable file not found"):
        await exec_start(harness.env, exec_id, DETACHED)


async def test_second_start_is_a_conflict(harness: ContainerHarness) -> None:
    """The error is raised before the connection is upgraded."""
    exec_id = await exec_create(harness.env, "web", LIST)
    await exec_start(harness.env, exec_id, DETACHED)

    with pytest.raises(Conflict, match=f"Error: Exec command {exec_id} is already running"):
        await exec_start(harness.env, exec_id, DETACHED)


async def test_client_disconnect_leaves_the_exec_running(harness: ContainerHarness) -> None:
    """Docker does the same."""
    exec_id = await exec_create(harness.env, "web", SHELL)
    client = FakeClient()
    serving = await start_attached(harness, exec_id, client, tty=True)

    client.disconnect()
    await serving

    assert (await inspect(harness, exec_id)).Running
    assert harness.monitor.streams[harness.monitor.execs[0].directory][0].is_closed


async def test_disconnect_during_the_start_closes_the_stream(harness: ContainerHarness) -> None:
    """The start continues in the background, and nothing reads its stream."""
    exec_id = await exec_create(harness.env, "web", SHELL)
    session = await exec_start(harness.env, exec_id, ExecStartRequest(Tty=True))
    assert session is not None
    serving = asyncio.ensure_future(session.serve(FakeClient()))
    await asyncio.sleep(0)

    serving.cancel()
    await asyncio.gather(serving, return_exceptions=True)
    await run_ready_tasks()

    assert (await inspect(harness, exec_id)).Running
    assert harness.monitor.streams[harness.monitor.execs[0].directory][0].is_closed


async def test_unknown_instance_is_not_found(harness: ContainerHarness) -> None:
    with pytest.raises(NoSuchExec, match="No such exec instance: nosuch"):
        await exec_start(harness.env, "nosuch", DETACHED)


async def test_exec_of_a_stopped_container_is_gone(harness: ContainerHarness) -> None:
    exec_id = await exec_create(harness.env, "web", LIST)
    harness.set_status(Status.EXITED)

    with pytest.raises(NoSuchExec):
        await exec_start(harness.env, exec_id, DETACHED)
