"""Which logs a node keeps, and for how long."""

import pytest
from msgspec.structs import replace

from agent.host.core.disk_space import DiskSpace
from agent.kept_logs import keeper
from agent.kept_logs.operations import list_logs
from skep.api.types.containers import HostConfig, LogConfig
from tests.unit.agent.kept_logs.world import EVERYTHING, World, encode

DAY_S = 24 * 3600
MIB = 1 << 20
CRASH = encode((1, "crash"))


@pytest.fixture(autouse=True)
def _roomy_disk(monkeypatch):
    monkeypatch.setattr(keeper, "read_space", lambda _: DiskSpace(1 << 40, 1 << 39))


async def test_log_is_moved_and_not_copied(tmp_path):
    world = World(tmp_path)
    record = world.add("t1", CRASH)
    inode = next(tmp_path.rglob("*.log")).stat().st_ino

    await world.keeper.keep(record)

    assert [file.stat().st_ino for file in tmp_path.rglob("*.log")] == [inode]
    assert world.list_files() == [".json", ".log"]


async def test_log_is_readable_while_its_container_is_being_removed(tmp_path):
    world = World(tmp_path)
    world.add("t1", CRASH)

    world.keeper.announce(world.containers.pop("t1"))

    assert await world.read() == ["crash"]


@pytest.mark.parametrize("kind", ["empty", "plain", "one-off", "unreadable", "disabled"])
async def test_log_is_not_kept(tmp_path, kind):
    world = World(tmp_path, is_enabled=kind != "disabled")
    record = world.add("t1", b"" if kind == "empty" else CRASH)
    changes = {
        "plain": {"name": "from.committed.image"},
        "one-off": {"config": replace(record.config, StdinOnce=True)},
        "unreadable": {
            "host_config": HostConfig(LogConfig=LogConfig("gelf", {"cache-disabled": "true"}))
        },
    }

    await world.keeper.keep(replace(record, **changes.get(kind, {})))

    assert world.list_files() == []


async def test_removal_goes_on_if_the_log_cannot_be_kept(tmp_path):
    world = World(tmp_path)
    (tmp_path / "kept-logs").touch()
    record = world.add("t1", CRASH)
    world.keeper.announce(record)

    await world.keeper.keep(record)

    assert world.keeper.departing == {}


async def test_log_expires_after_seven_days(tmp_path):
    world = World(tmp_path)
    await world.keep("old", encode((1, "old")))
    world.clock.advance(DAY_S)
    await world.keep("new", encode((2, "new")))
    world.clock.advance(6 * DAY_S + 1)

    world.keeper.trim()

    assert (await world.read(), world.list_files()) == (["new"], [".json", ".log"])


async def test_jump_of_the_clock_expires_a_log_only_once_it_has_lasted_an_hour(tmp_path):
    world = World(tmp_path)
    await world.keep("t1", CRASH)
    world.clock.advance(DAY_S)
    world.clock.wall_offset_s = 80 * DAY_S

    world.keeper.trim()
    assert await world.read() == ["crash"]

    world.clock.advance(3600)
    world.keeper.trim()
    assert world.list_files() == []


async def test_huge_log_keeps_its_end_and_evicts_no_other(tmp_path):
    world = World(tmp_path, max_size_bytes=MIB)
    await world.keep("quiet", CRASH, service="db")
    noise = encode(*((2, f"noise {number}") for number in range(30_000)))
    await world.keep("noisy", noise, noise, encode((3, "last words")))

    world.keeper.trim()
    world.restart()

    lines = await world.read()
    assert (lines[0], lines[-1]) == ("crash", "last words")
    assert lines[1:-1] == [f"noise {number}" for number in range(30_002 - len(lines), 30_000)]
    summary = await list_logs(world.env, EVERYTHING, 9)
    assert MIB // 9 < summary.Size < MIB // 7
    assert {log.TaskID: log.IsCut for log in summary.Logs} == {"quiet": False, "noisy": True}


async def test_logs_give_way_to_a_low_disk_except_for_a_reserve(tmp_path, monkeypatch):
    world = World(tmp_path)
    for number in range(20):
        await world.keep(f"t{number}", encode((number, f"run {number}")))
        world.clock.advance(1)
    monkeypatch.setattr(keeper, "read_space", lambda _: DiskSpace(2 * MIB, 0))

    world.keeper.trim()

    assert await world.read() == ["run 18", "run 19"]
