"""POST /containers/{id}/attach."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from engine.containers.attach import AttachQuery, attach
from engine.containers.core.container_state import Status
from engine.containers.wait import wait
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.containers import ContainerConfig
from tests.fakes.client import FakeClient
from tests.fakes.container_io import CONTAINER_ID, ContainerHarness
from tests.fakes.monitor_stream import FakeMonitorStream
from tests.support.waiting import run_ready_tasks

ALL = AttachQuery(stream=True, stdin=True, stdout=True, stderr=True)
INTERACTIVE = ContainerConfig(Tty=True, OpenStdin=True)


@pytest.fixture
def harness(tmp_path: Path) -> ContainerHarness:
    """Return a harness without logs."""
    return ContainerHarness(tmp_path)


async def start_attach(
    harness: ContainerHarness, query: AttachQuery, client: FakeClient
) -> asyncio.Task[None]:
    """Attach, and serve in the background until the session blocks."""
    session = await attach(harness.env, "web", query)
    serving = asyncio.ensure_future(session.serve(client))
    for _ in range(5):
        await asyncio.sleep(0)
    return serving


async def test_attach_copies_output_and_input(harness: ContainerHarness) -> None:
    harness.add(config=INTERACTIVE)
    client = FakeClient()
    serving = await start_attach(harness, ALL, client)
    stream = harness.monitor.streams[harness.bundle][0]
    client.send(b"ls\n")
    await stream.until_typed(b"ls\n")

    stream.output(1, b"bin\r\n")
    stream.end()
    harness.exit()
    await serving

    assert client.received == b"bin\r\n"
    assert stream.is_closed
    assert harness.events.actions == ["attach"]


async def test_exit_code_waits_for_the_last_output(harness: ContainerHarness) -> None:
    """`docker run` assumes that the output is complete once it has the exit code."""
    harness.add(config=INTERACTIVE)
    client = FakeClient(reads_output=False)
    serving = await start_attach(harness, ALL, client)
    response = asyncio.ensure_future(wait(harness.env, "web")())
    stream = harness.monitor.streams[harness.bundle][0]
    stream.output(1, b"last")
    stream.end()
    harness.exit()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not response.done()

    client.resume()

    assert (await response).StatusCode == 0
    assert client.received == b"last"
    await serving


async def test_attach_before_start_gets_the_first_byte(harness: ContainerHarness) -> None:
    """`docker run` attaches, then starts."""
    harness.add(Status.CREATED, INTERACTIVE)
    client, stream = FakeClient(), FakeMonitorStream()
    serving = await start_attach(harness, ALL, client)
    (attacher,) = harness.tracker.get_or_create(CONTAINER_ID).attachers

    async def open_stream() -> FakeMonitorStream:
        return stream

    await attacher.on_created(open_stream)
    stream.output(1, b"hello")
    stream.end()
    harness.exit()
    await serving

    assert client.received == b"hello"
    assert harness.tracker.get_or_create(CONTAINER_ID).attachers == []


async def test_attach_during_a_start_is_connected(harness: ContainerHarness) -> None:
    """The start has already connected its attachers, but still holds the lock."""
    harness.add(Status.CREATED, INTERACTIVE)
    client = FakeClient()
    async with harness.tracker.get_or_create(CONTAINER_ID).lock:
        serving = await start_attach(harness, ALL, client)
        harness.add(Status.RUNNING, INTERACTIVE)
    for _ in range(5):
        await asyncio.sleep(0)
    stream = harness.monitor.streams[harness.bundle][0]

    stream.output(1, b"x")
    stream.end()
    harness.exit()
    await serving

    assert client.received == b"x"


@pytest.mark.parametrize("how", ["client", "container"])
async def test_waiting_attach_ends_on_disconnect_or_removal(
    harness: ContainerHarness, how: str
) -> None:
    """A disconnected client must not be connected later; a removed container never starts."""
    harness.add(Status.CREATED)
    client = FakeClient()
    serving = await start_attach(harness, ALL, client)

    if how == "client":
        client.disconnect()
    else:
        harness.tracker.get_or_create(CONTAINER_ID).removed.notify(0)
    await asyncio.wait_for(serving, 5)

    assert harness.tracker.get_or_create(CONTAINER_ID).attachers == []


async def test_cancelled_attach_closes_an_unclaimed_stream(harness: ContainerHarness) -> None:
    """The daemon may shut down between connecting and serving."""
    harness.add(Status.CREATED)
    stream = FakeMonitorStream()
    serving = await start_attach(harness, ALL, FakeClient())
    (attacher,) = harness.tracker.get_or_create(CONTAINER_ID).attachers

    async def open_stream() -> FakeMonitorStream:
        return stream

    await attacher.on_created(open_stream)
    serving.cancel()
    await asyncio.gather(serving, return_exceptions=True)

    assert stream.is_closed


async def test_input_is_dropped_when_the_container_has_no_stdin(harness: ContainerHarness) -> None:
    """The container was created without OpenStdin."""
    harness.add()
    client = FakeClient()
    serving = await start_attach(harness, ALL, client)
    stream = harness.monitor.streams[harness.bundle][0]
    client.send(b"x")
    client.end_input()
    stream.end()
    harness.exit()

    await serving

    assert not stream.typed
    assert not stream.stdin_closed


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (Status.PAUSED, "is paused, unpause the container before attach"),
        (Status.RESTARTING, "is restarting, wait until the container is running"),
    ],
)
async def test_attach_to_paused_or_restarting_container_is_a_conflict(
    harness: ContainerHarness, status: Status, message: str
) -> None:
    """The 409 is sent before the connection is upgraded."""
    harness.add(status)

    with pytest.raises(Conflict, match=message):
        await attach(harness.env, "web", ALL)


async def test_bad_detach_keys_are_refused_before_the_upgrade(harness: ContainerHarness) -> None:
    harness.add()

    with pytest.raises(InvalidArgument, match="Invalid detach keys"):
        await attach(harness.env, "web", AttachQuery(stream=True, detach_keys="ctrl-!"))


async def test_stream_ends_only_after_the_exit_is_recorded(harness: ContainerHarness) -> None:
    harness.add()
    serving = await start_attach(harness, ALL, FakeClient())

    harness.monitor.streams[harness.bundle][0].end()
    await run_ready_tasks()
    has_ended_early = serving.done()
    harness.exit()
    await serving

    assert not has_ended_early
