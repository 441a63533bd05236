"""The files of kept logs, across crashes of the daemon."""

import json
import os
from contextlib import contextmanager, suppress
from itertools import count

import pytest

from tests.unit.agent.kept_logs.world import World, encode

FILES = [encode((number, f"line {number}")) for number in range(4)]
LINES = [f"line {number}" for number in range(4)]


class Killed(BaseException):
    """Stands for SIGKILL: no later change of a file takes place."""


@contextmanager
def killed_after(steps):
    """Allow this many renames and unlinks; yield a list that is empty if they sufficed."""
    calls, refused = count(), []

    def limit(function):
        def call(*args, **kwargs):
            if next(calls) >= steps:
                refused.append(function)
                raise Killed
            return function(*args, **kwargs)

        return call

    with pytest.MonkeyPatch.context() as patch, suppress(Killed):
        for name in ("rename", "unlink"):
            patch.setattr(os, name, limit(getattr(os, name)))
        yield refused


@pytest.mark.parametrize("steps", range(5))
async def test_move_that_a_crash_interrupts_is_completed_by_the_repeated_removal(tmp_path, steps):
    world = World(tmp_path)
    world.add("t1", *FILES)
    record = world.containers.pop("t1")
    with killed_after(steps) as refused:
        await world.keeper.keep(record)

    world.restart()
    await world.keeper.keep(record)

    assert refused
    assert await world.read() == LINES
    assert world.list_files() == [".json", ".log", ".log.1", ".log.2.gz", ".log.3.gz"]


@pytest.mark.parametrize("steps", range(1, 5))
async def test_deletion_that_a_crash_interrupts_leaks_no_file(tmp_path, steps):
    world = World(tmp_path)
    await world.keep("t1", *FILES)
    [stored] = world.keeper.store.list_logs()
    with killed_after(steps) as refused:
        world.keeper.store.delete(stored.task.container_id)

    world.restart()

    assert refused
    assert (await world.read(), world.list_files()) == ([], [])


@pytest.mark.parametrize("steps", range(4))
async def test_cut_that_a_crash_interrupts_keeps_the_end(tmp_path, steps):
    world = World(tmp_path)
    await world.keep("t1", FILES[0], b"".join(FILES[1:]))
    [stored] = world.keeper.store.list_logs()
    with killed_after(steps) as refused:
        world.keeper.store.cut(stored.task.container_id, 2 * len(FILES[0]) + 5)

    world.restart()

    assert refused
    assert (await world.read())[-2:] == LINES[-2:]
    assert ".tmp" not in world.list_files()


async def test_damaged_description_hides_its_log_and_a_newer_format_or_foreign_file_stays(tmp_path):
    world = World(tmp_path)
    for task_id in ("damaged", "newer", "good"):
        await world.keep(task_id, encode((1, task_id)))
    paths = {json.loads(p.read_text())["task_id"]: p for p in tmp_path.glob("kept-logs/*.json")}
    paths["damaged"].write_bytes(b"")
    paths["newer"].write_text('{"version": 2}')
    (tmp_path / "kept-logs" / "notes.txt").touch()

    world.restart()

    assert await world.read() == ["good"]
    assert len(world.list_files()) == 7
    await world.keeper.clear()
    assert [file.name for file in tmp_path.glob("kept-logs/*")] == ["notes.txt"]
