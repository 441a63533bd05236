"""Backups and restores leave room on the disk, and fail before a stop rather than after it."""

import asyncio
import mmap
import os

import pytest
from msgspec.structs import replace

from agent.data.env import StepProgress
from agent.data.handlers import HANDLERS
from agent.data.restic.client import can_restore_holes
from agent.data.restic.core import parents
from agent.data.runner import StepRunner
from agent.data.safeguards import mapped_files
from agent.data.safeguards.space import guard_staging_tasks
from agent.data.sandbox.process import run_in_sandbox
from agent.data.staging import check_install
from engine.adapters.mounts import detach, mount_private_tmpfs
from engine.containers.wait import wait
from engine.volumes.staging import create_staging
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import NoSpaceLeft, Unavailable
from skep.api.reasons.tasks import TaskReason, parse_task_error
from skep.api.types.data import volume_steps as steps
from skep.process.tasks import wait_first

TASK = {"com.docker.swarm.task": ""}


@pytest.fixture
def disk(node):
    """Put the node's volumes on a disk of 150 MiB, of which 64 or 128 are reserved."""
    root = node.volume.parent.parent
    mount_private_tmpfs(root, 150 << 20)
    node.volume.mkdir(parents=True)
    yield root
    detach(root)


async def test_snapshot_that_does_not_fit_is_refused_before_it_is_written(node, disk):
    (node.volume / "rows").write_bytes(b"x" * (20 << 20))
    await node.create_repository()
    snapshot = await node.back_up()
    staging, _ = await node.fetch(snapshot)
    fields = {"OperationID": "op", "Index": 0, "Owner": "", "Repository": node.access}
    step = steps.FetchSnapshot(**fields, Snapshot=snapshot, IsBackground=True)

    *_, event = [event async for event in StepRunner(node.env, HANDLERS).run(step)]

    assert (event.LacksSpace, event.IsRetryable, [*staging.iterdir()]) == (True, False, [])
    assert "needs 20 MiB more" in event.Error


async def test_fetch_that_outgrows_its_estimate_stops_at_the_reserve(node, disk):
    await node.create_repository()
    dump = "head -c 140000000 /dev/zero"
    snapshot = await node.back_up(ContainerID=await node.start_container(), Dump=dump)

    with pytest.raises(NoSpaceLeft, match="down to the 128 MiB"):
        await node.fetch(replace(snapshot, SizeBytes=1), IsBackground=True)


@pytest.mark.parametrize(("is_background", "size_mib"), [(False, 90), (True, 30)])
async def test_node_ends_a_task_at_the_reserve_and_frees_its_space(
    node, disk, is_background, size_mib
):
    volumes, containers = node.env.volumes, node.env.containers
    await create_staging(volumes, "op", 1, "", empty=True, is_background=is_background)
    name = await create_staging(volumes, "op", 0, "", empty=True)
    production = await node.start_container(Labels=TASK)
    command = ["sh", "-c", f"head -c {size_mib << 20} /dev/zero >/data/rows; sleep 1000"]
    load = await node.start_container(f"{name}:/data", Cmd=command, Labels=TASK)

    async with asyncio.timeout(60):
        is_discarded = volumes.store.changed.wait_for(lambda: volumes.store.find_any(name) is None)
        await wait_first(guard_staging_tasks(node.env), is_discarded)

    result = await wait(containers, load)()
    assert result.StatusCode == 137
    assert parse_task_error(result.Error.Message) == {TaskReason.DISK_FULL}
    assert containers.store.get(production).state.has_process


async def test_background_program_has_the_lowest_priorities():
    async with run_in_sandbox(["sh", "-c", "nice; ionice"], is_background=True) as process:
        output, _ = await process.communicate()

    assert output.split() == [b"19", b"idle"]


async def test_reader_fails_a_restore_before_the_stop_unless_it_is_a_task(node):
    name = await create_staging(node.env.volumes, "op", 0, "", empty=True)
    step = steps.CheckInstall(OperationID="op", Source=name, Name="data", MayReplace=True)
    await node.start_container(Labels=TASK)
    assert await check_install(node.env, step, StepProgress()) == steps.StepDone()

    await node.start_container("data:/data:ro")

    with pytest.raises(Unavailable, match="containers that are not tasks"):
        await check_install(node.env, step, StepProgress())


async def test_stop_backup_ignores_a_reader_and_refuses_a_writer_before_the_stop(node):
    await node.create_repository()
    await node.start_container("data:/data:ro")
    await node.back_up(IsWarmUp=True)
    snapshot = await node.back_up(IsStopped=True)
    await node.start_container()

    with pytest.raises(Unavailable, match="mount it with :ro"):
        await node.back_up(IsWarmUp=True)

    assert await node.list_complete() == [snapshot]


@pytest.mark.usefixtures("restic_version", "disk")
@pytest.mark.parametrize("has_receipt", [True, False])
async def test_holes_and_hard_links_do_not_count_against_the_free_space(node, has_receipt):
    (node.volume / "rows").write_bytes(b"x" * (2 << 20))
    for number in range(15):
        os.link(node.volume / "rows", node.volume / f"link-{number}")
    with (node.volume / "sparse").open("wb") as file:
        file.truncate((30 if await can_restore_holes() else 1) << 20)
    await node.create_repository()
    snapshot = await node.back_up()
    if not has_receipt:  # and so no layout, as with release 0.4.0
        node.run_restic("forget", *{*node.list_files("snapshots")} - {snapshot.ID})

    restored, _ = await node.fetch(snapshot, IsBackground=True)

    assert (restored / "rows").stat().st_nlink == 16


@pytest.mark.usefixtures("restic_version")
@pytest.mark.parametrize("case", ["small", "large", "settled", "tmpfs"])
async def test_backup_has_the_last_write_to_a_mapped_file(node, case, monkeypatch, request):
    if case == "tmpfs":
        request.getfixturevalue("disk")
    if case != "small":
        monkeypatch.setattr(parents, "MIN_TRUSTED_BYTES", 0)
    path = node.volume / os.fsdecode(b"$a [b]\\\xff\n")
    path.write_bytes(b"0")
    await node.create_repository()
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 1) as page:
        page[:] = b"1"
        if case in ("settled", "tmpfs"):
            monkeypatch.setattr(mapped_files, "_SETTLE_S", -1)
        else:  # as if the next write had come right after the sync
            monkeypatch.setattr(mapped_files, "_SETTLE_S", 3600)
            monkeypatch.setattr(mapped_files.linux, "syncfs", lambda _: None)
        await node.back_up(IsWarmUp=True)
        page[:] = b"2"

    restored, _ = await node.fetch(await node.back_up(IsStopped=True))

    assert (restored / path.name).read_bytes() == b"2"


async def test_older_level_lets_a_restore_use_the_reserve(node, disk):
    await node.create_repository()
    dump = "head -c 100000000 /dev/zero"
    snapshot = await node.back_up(ContainerID=await node.start_container(), Dump=dump)
    with pytest.raises(NoSpaceLeft):
        await node.fetch(snapshot)
    node.env.containers.settings.compatibility_level = CompatibilityLevel.V0_4

    staging, _ = await node.fetch(snapshot)

    assert (staging / steps.DUMP_FILE).stat().st_size == 100_000_000
