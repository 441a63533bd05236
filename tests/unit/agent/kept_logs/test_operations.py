"""Read, search and delete the logs of a node's tasks."""

import gzip
import os

import pytest
from msgspec.structs import replace

from agent.kept_logs.operations import delete_logs, read_last_lines, read_logs
from skep.api.types.monitoring.logs import LogOptions
from tests.unit.agent.kept_logs.world import EVERYTHING, World, at, encode


@pytest.fixture
def world(tmp_path):
    return World(tmp_path)


async def test_kept_logs_and_containers_merge_by_time(world):
    await world.keep("t1", encode((1, "a")), encode((3, "c")), encode((6, "f")))
    await world.keep("t2", encode((4, "d")), created=4)
    world.add("t3", encode((2, "b"), (5, "e")), created=2, finished=None)

    assert await world.read() == [*"abcdef"]
    assert await world.read(since_ns=at(3), until_ns=at(5)) == [*"cde"]


async def test_tasks_of_a_service_share_the_tail_and_the_last_to_end_comes_first(world):
    await world.keep("db", encode((0, "db")), service="db", finished=1)
    for run in range(1, 100):
        lines = encode((run, f"start {run}"), (run, f"end {run}"))
        await world.keep(f"t{run}", lines, created=run, finished=run)

    assert await world.read(tail=3) == ["db", "end 98", "start 99", "end 99"]
    assert await world.read(tail=2, search="END 1") == ["end 18", "end 19"]
    assert await world.read(tail=1, until_ns=at(7)) == ["db", "end 7"]
    assert await world.read(tail=0) == []


async def test_tail_reaches_into_compressed_files(world):
    await world.keep("t1", *(encode((n, f"{n}a"), (n, f"{n}b")) for n in range(3)))

    assert await world.read(tail=5) == ["0b", "1a", "1b", "2a", "2b"]


async def test_damaged_compressed_file_hides_no_later_line(world):
    await world.keep("t1", encode((1, "lost")), encode((2, "b")), encode((3, "c")))
    [file] = world.root.glob("kept-logs/*.gz")
    file.write_bytes(gzip.compress(encode((1, "a")) + b"2020-")[:-6])

    assert await world.read() == [*"abc"]


async def test_read_resumes_after_each_of_its_chunks(world):
    for task_id in ("t1", "t2"):
        await world.keep(task_id, encode(*((n // 150, f"{task_id} {n}") for n in range(400))))
    lines = await world.read()
    chunks = [chunk async for chunk in read_logs(world.env, EVERYTHING, LogOptions())]

    seen = 0
    for chunk in chunks:
        seen += chunk.data.count(b",kept=")
        position = chunk.position
        assert await world.read(since_ns=position.moment_ns, skip=position.count) == lines[seen:]
    assert len(chunks) > 2


async def test_consecutive_tasks_are_not_open_together(world):
    for run in range(300):
        await world.keep(f"t{run}", encode((run, "x" * 500), (run, "y")), created=run)
    baseline = len(os.listdir("/proc/self/fd"))

    counts = [
        len(os.listdir("/proc/self/fd"))
        async for _ in read_logs(world.env, EVERYTHING, LogOptions())
    ]

    assert len(counts) > 3
    assert max(counts) <= baseline + 3


async def test_last_lines_come_from_a_kept_log_or_a_container(world):
    await world.keep("kept", encode((1, "a"), (2, "b")) + encode((3, "no newline"), flag="P"))
    world.add("running", encode((1, "x" * 9000)), finished=None)

    assert await read_last_lines(world.env, "kept", 2) == ["b", "no newline"]
    assert await read_last_lines(world.env, "running", 2) == ["x" * 8192]
    assert await read_last_lines(world.env, "other", 2) is None
    assert await read_last_lines(world.env, "", 2) is None


async def test_deletion_covers_ended_containers_and_spares_running_ones(world):
    await world.keep("kept", encode((1, "secret")))
    await world.keep("other", encode((2, "other")), service="db")
    ended = world.add("ended", encode((3, "secret")), encode((4, "secret")))
    world.add("running", encode((5, "running")), finished=None)

    summary = await delete_logs(world.env, replace(EVERYTHING, services=frozenset({"web"})))
    await world.keeper.keep(ended)

    assert (summary.Count, summary.Running) == (2, 1)
    assert await world.read() == ["other", "running"]
    assert not any(b"secret" in file.read_bytes() for file in world.root.rglob("*.log*"))
