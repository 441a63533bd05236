"""Standby copies between two volume stores, by the real rsync over TLS."""

from __future__ import annotations

import os
import random

import pytest

from agent.data.copy.standby_target import (
    find_left_files,
    read_standby_copy,
    seed_move,
    update_standby_copy,
)
from agent.data.env import StepProgress
from engine.volumes.create import create
from engine.volumes.remove import remove
from skep.api.errors import NoSpaceLeft, Unavailable
from skep.api.types.data import volume_steps as steps
from skep.process.times import SECOND_NS, to_api_time
from tests.integration.node.file_trees import describe_tree
from tests.integration.node.volume_moves import moves, settle_at_once

__all__ = ["moves", "settle_at_once"]

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


class Copy:
    """The copy `op` of the source's volume, on a disk with 16 MiB beyond its reserve."""

    def __init__(self, move):
        self.move, self.data, self.env = move, move.data, move.target.env
        self.target = move.target.target

    async def build_source(self, offer=None):
        offer = offer or await self.move.offer()
        return steps.CopyVolumes(OperationID="op", Offer=offer, PeerHost="127.0.0.1", PeerName="s")

    async def update(self, time="now", offer=None):
        """Run a pass, and return the bytes that rsync has received."""
        source, progress = await self.build_source(offer), StepProgress()
        step = steps.UpdateStandbyCopy(OperationID="op", Source=source, Time=time)
        await update_standby_copy(self.target, self.env, step, progress)
        return progress.done_bytes

    async def read(self):
        step = steps.ReadStandbyCopy(CopyID="op", Indexes=[0])
        last = await read_standby_copy(self.env, step, StepProgress())
        name = steps.build_standby_name("op", last.side, 0)
        return last.Time, describe_tree(self.env.volumes.disk.mountpoint(name))


@pytest.fixture
async def copy(moves):
    move = await moves.start()
    move.limit_target_disk(144 << 20)
    return Copy(move)


async def test_last_complete_copy_outlasts_passes_that_are_cut_short(copy):
    for time in ("first", "second"):
        (copy.data / "photo").write_text(time)
        await copy.update(time)
    complete = describe_tree(copy.data)
    (copy.data / "photo").write_bytes(random.randbytes(2 << 20))

    for _ in range(2):
        with pytest.raises(Unavailable):
            await copy.update(offer=await copy.move.offer_through_link(300_000, should_close=True))
        assert await copy.read() == ("second", complete)

    await copy.update("third")
    assert await copy.read() == ("third", describe_tree(copy.data))


@pytest.mark.usefixtures("settle_at_once")
async def test_rsync_runs_only_after_a_change_of_the_volume_or_the_loss_of_a_side(copy):
    for name in ("kept", "deleted"):
        (copy.data / name).write_text(name)
    assert [bool(await copy.update()) for _ in range(3)] == [True, True, False]

    await remove(copy.env.volumes, steps.build_standby_name("op", 1, 0))
    await copy.update()
    assert await copy.read() == ("now", describe_tree(copy.data))
    (copy.data / "deleted").unlink()
    await copy.update()
    assert await copy.read() == ("now", describe_tree(copy.data))


async def test_first_pass_needs_room_for_both_sides_beside_the_reserve(copy):
    (copy.data / "film").write_bytes(random.randbytes(10 << 20))

    with pytest.raises(NoSpaceLeft, match="128 are reserved"):
        await copy.update()

    assert (await copy.read())[0] == ""


async def test_move_gets_the_older_side(copy):
    trees = []
    for time in ("first", "second"):
        (copy.data / time).write_text(time)
        await copy.update(time)
        trees.append(describe_tree(copy.data))
    step = steps.SeedMove(OperationID="op", VolumeCount=1, Index=0, MoveID="move", MoveIndex=0)

    for _ in range(2):
        await seed_move(copy.env, step, StepProgress())

    assert describe_tree(copy.env.volumes.disk.mountpoint("skep-staging-move-0")) == trees[0]
    assert await copy.read() == ("second", trees[1])


@pytest.mark.parametrize(("since_s", "older"), [(1 << 32, []), (1, ["/older"])])
async def test_left_files_are_missing_newer_or_changed_since_the_copy(copy, since_s, older):
    await create(copy.env.volumes, "kept")
    kept = copy.env.volumes.disk.mountpoint("kept")
    times = {
        kept: {"same": 5, "missing": 5, "newer": 5.5, "older": 4},
        copy.data: {"same": 5, "added": 5, "newer": 5, "older": 5},
    }
    for folder, files in times.items():
        for name, time_s in files.items():
            (folder / name).touch()
            os.utime(folder / name, (time_s, time_s))
    source, since = await copy.build_source(), to_api_time(since_s * SECOND_NS)
    step = steps.FindLeftFiles(OperationID="op", Source=source, KeptName="kept", Since=since)

    left = await find_left_files(copy.target, copy.env, step, StepProgress())

    assert (left.Count, left.Paths) == (2 + len(older), ["/missing", "/newer", *older])
