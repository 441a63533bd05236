"""GET /containers/{id}/logs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from engine.containers.core.container_state import Status
from engine.containers.logs import LogsUnreadable, logs
from engine.logs.adapters.log_files import DiskLogFiles
from engine.logs.core.log_renderer import LogQuery
from skep.api.errors import InvalidArgument, NoSuchContainer
from skep.api.types.containers import ContainerConfig, HostConfig, LogConfig
from tests.fakes.container_io import CONTAINER_ID, ContainerHarness

TERMINAL = ContainerConfig(Tty=True)


def line(text: str) -> bytes:
    """Return a record of the log."""
    return b"2024-01-01T00:00:00.000000000+00:00 stdout F " + text.encode() + b"\n"


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[ContainerHarness]:
    """Yield a harness whose logs are real files."""
    files = DiskLogFiles()
    yield ContainerHarness(tmp_path, logs=files)
    files.close()


def write(harness: ContainerHarness, *texts: str) -> None:
    """Append lines to the log, as the monitor would."""
    with harness.log_path.open("ab") as log:
        log.write(b"".join(line(text) for text in texts))


async def test_logs_without_follow_return_the_whole_log(harness: ContainerHarness) -> None:
    """The log of a container with a TTY is not framed."""
    harness.add(config=TERMINAL)
    write(harness, "a", "b")

    chunks = await logs(harness.env, "web", LogQuery(), follow=False)

    assert b"".join([chunk async for chunk in chunks]) == b"a\nb\n"


async def test_tail_gives_the_last_lines(harness: ContainerHarness) -> None:
    harness.add(config=TERMINAL)
    write(harness, "a", "b")

    chunks = await logs(harness.env, "web", LogQuery(tail=1), follow=False)

    assert b"".join([chunk async for chunk in chunks]) == b"b\n"


async def test_follow_returns_all_output_up_to_the_exit(harness: ContainerHarness) -> None:
    """The last lines before a crash matter most."""
    harness.add(config=TERMINAL)
    write(harness, "first")
    chunks = await logs(harness.env, CONTAINER_ID[:5], LogQuery(), follow=True)
    assert await anext(chunks) == b"first\n"

    write(harness, "last message")
    harness.exit()

    assert b"".join([chunk async for chunk in chunks]) == b"last message\n"


async def test_new_lines_reach_the_follower(harness: ContainerHarness) -> None:
    harness.add(config=TERMINAL)
    chunks = await logs(harness.env, "web", LogQuery(), follow=True)
    waiting = asyncio.ensure_future(anext(chunks))
    await asyncio.sleep(0)

    write(harness, "new")

    assert await asyncio.wait_for(waiting, 5) == b"new\n"
    harness.exit()
    assert [chunk async for chunk in chunks] == []


async def test_follow_ends_immediately_for_a_stopped_container(harness: ContainerHarness) -> None:
    harness.add(Status.EXITED, TERMINAL)
    write(harness, "a")

    chunks = await logs(harness.env, "web", LogQuery(), follow=True)

    assert b"".join([chunk async for chunk in chunks]) == b"a\n"


async def test_following_ends_when_until_is_reached(harness: ContainerHarness) -> None:
    """The container writes nothing more in the meantime."""
    harness.add(config=TERMINAL)
    until_ns = harness.clock.now_ns() + 20_000_000
    chunks = await logs(harness.env, "web", LogQuery(until_ns=until_ns), follow=True)
    rest = asyncio.ensure_future(_all(chunks))
    await asyncio.sleep(0)

    harness.clock.advance(1)

    assert await asyncio.wait_for(rest, 5) == []


async def test_closing_the_stream_closes_the_log_file(harness: ContainerHarness) -> None:
    """A disconnected client must not leak a file descriptor."""
    harness.add(config=TERMINAL)
    write(harness, "a")
    before = _open_files()
    chunks = await logs(harness.env, "web", LogQuery(), follow=True)
    await anext(chunks)

    await chunks.aclose()

    assert _open_files() - before <= {"anon_inode:inotify"}


async def test_details_prefix_each_line(harness: ContainerHarness) -> None:
    """`docker logs --details` of a container with --log-opt labels=app."""
    options = HostConfig(LogConfig=LogConfig(Config={"labels": "app"}))
    harness.add(config=ContainerConfig(Tty=True, Labels={"app": "x"}), host_config=options)
    write(harness, "a")

    chunks = await logs(harness.env, "web", LogQuery(), follow=False, details=True)

    assert [chunk async for chunk in chunks] == [b"app=x a\n"]


async def test_reading_logs_of_driver_none_is_refused(harness: ContainerHarness) -> None:
    """The error is raised before the response starts."""
    harness.add(host_config=HostConfig(LogConfig=LogConfig(Type="none")))

    with pytest.raises(LogsUnreadable, match="configured logging driver does not support reading"):
        await logs(harness.env, "web", LogQuery(), follow=False)


async def test_request_without_stdout_or_stderr_is_refused(harness: ContainerHarness) -> None:
    harness.add()

    with pytest.raises(InvalidArgument, match="you must choose at least one stream"):
        await logs(harness.env, "web", LogQuery(stdout=False, stderr=False), follow=False)


async def test_unknown_container_is_not_found(harness: ContainerHarness) -> None:
    with pytest.raises(NoSuchContainer):
        await logs(harness.env, "nosuch", LogQuery(), follow=False)


async def _all(chunks: AsyncIterator[bytes]) -> list[bytes]:
    return [chunk async for chunk in chunks]


def _open_files() -> set[str]:
    targets = set()
    for link in Path("/proc/self/fd").iterdir():
        try:
            targets.add(str(link.readlink()))
        except FileNotFoundError:
            continue
    return targets


async def test_log_stays_readable_after_the_container_is_removed(harness: ContainerHarness) -> None:
    """docker-py's `run(remove=True)` requests the log, removes the container, and then reads."""
    harness.add(Status.EXITED, TERMINAL)
    write(harness, "a")
    chunks = await logs(harness.env, "web", LogQuery(), follow=True)

    harness.log_path.unlink()

    assert [chunk async for chunk in chunks] == [b"a\n"]


async def test_tail_position_is_fixed_before_the_response(harness: ContainerHarness) -> None:
    """A client of `--tail 0 --follow` gets every line that it causes afterwards."""
    harness.add(config=TERMINAL)
    write(harness, "old")
    chunks = await logs(harness.env, "web", LogQuery(tail=0), follow=True)

    write(harness, "new")
    harness.exit()

    assert [chunk async for chunk in chunks] == [b"new\n"]
