"""Keep standby copies of other nodes' volumes, and compare the data that a takeover has left."""

from __future__ import annotations

from contextlib import ExitStack

from agent.data.copy.core.listing import count_left_files, has_changes, select_stale
from agent.data.copy.listing_file import create_listing
from agent.data.copy.programs import list_files
from agent.data.copy.remote import RemoteVolume
from agent.data.copy.staging_files import invalidate_copies
from agent.data.copy.standby_sides import delete_receipts, read_passes, write_receipts
from agent.data.copy.target import CopyTarget, measure_missing, open_pass, run_live_pass
from agent.data.copy.volume_pass import VolumePass
from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards.space import check_space, stop_at_reserve
from agent.data.sandbox.process import find_program
from engine.volumes.rename import restage
from engine.volumes.staging import create_staging
from skep.api.types.data.volume_operations import OUTPUT_LINES
from skep.api.types.data.volume_steps import (
    FindLeftFiles,
    LeftFiles,
    ReadStandbyCopy,
    SeedMove,
    StandbyPass,
    StepDone,
    UpdateStandbyCopy,
    build_standby_name,
)
from skep.process.tasks import finish_in_thread
from skep.process.times import SECOND_NS, from_api_time


async def update_standby_copy(
    target: CopyTarget, env: DataEnv, step: UpdateStandbyCopy, progress: StepProgress
) -> StepDone:
    """Run one pass, on the side that does not have the last complete one."""
    find_program("rsync")
    copy_id, volumes = step.OperationID, step.Source.Offer.Volumes
    complete = await read_passes(env, copy_id, range(len(volumes)))
    receipt = StandbyPass(Number=complete[0].Number + 1 if complete else 0, Time=step.Time)
    names = [build_standby_name(copy_id, receipt.side, n) for n in range(len(volumes))]
    stamps = target.get_stamps(copy_id)
    with ExitStack() as files:
        changed = {}
        for index, (name, volume) in enumerate(zip(names, volumes, strict=True)):
            await create_staging(env.volumes, copy_id, index, volume.Owner, empty=False, name=name)
            remote = RemoteVolume(target.dialer, step.Source, volume.Name)
            opened = await open_pass(env, remote, name, files, progress)
            # A side without receipts may have lost files, whatever its stamps say.
            known = stamps.get(name, set()) if complete[1:] else set()
            if await finish_in_thread(has_changes, opened.listing, known):
                changed[name] = opened
        if changed:
            await _check_room(env, names[0], [*changed.values()], is_first=not complete)
            await delete_receipts(env, names)
        for name, opened in changed.items():
            entries = select_stale(opened.listing, stamps.get(name, set()))
            stale = await finish_in_thread(invalidate_copies, opened.staging.path, entries)
            stamps[name] = await stop_at_reserve(env, name, run_live_pass(opened, stale))
    await write_receipts(env, names, receipt)
    return StepDone()


async def find_left_files(
    target: CopyTarget, env: DataEnv, step: FindLeftFiles, _progress: StepProgress
) -> LeftFiles:
    """Compare a kept copy with the offered volume."""
    kept = env.build_mount(step.KeptName)
    remote = RemoteVolume(target.dialer, step.Source, step.Source.Offer.Volumes[0].Name)
    since_s = from_api_time(step.Since) // SECOND_NS
    with create_listing(kept.path.parent) as own, create_listing(kept.path.parent) as present:
        await remote.fetch_listing(present)
        await list_files(kept, own.append, is_live=False)
        count, paths = await finish_in_thread(count_left_files, own, present, since_s, OUTPUT_LINES)
    return LeftFiles(Count=count, Paths=[f"/{p.decode(errors='replace')}" for p in paths])


async def _check_room(env: DataEnv, name: str, passes: list[VolumePass], *, is_first: bool) -> None:
    """Check that a pass fits; before the first, that the other side will fit too."""
    needed_bytes, needed_inodes = await measure_missing(passes)
    for totals in (volume.totals for volume in passes if is_first):
        needed_bytes += totals.disk_bytes
        needed_inodes += totals.inode_count
    await check_space(env, name, needed_bytes, needed_inodes)


async def read_standby_copy(
    env: DataEnv, step: ReadStandbyCopy, _progress: StepProgress
) -> StandbyPass:
    """Return the last complete pass of a copy."""
    return next(iter(await read_passes(env, step.CopyID, step.Indexes)), StandbyPass())


async def seed_move(env: DataEnv, step: SeedMove, _progress: StepProgress) -> StepDone:
    """Give a move the side of a copy that does not have the last complete pass."""
    complete = await read_passes(env, step.OperationID, range(step.VolumeCount))
    side = 1 - complete[0].side if complete else 0
    await restage(
        env.volumes,
        build_standby_name(step.OperationID, side, step.Index),
        step.MoveID,
        step.MoveIndex,
    )
    return StepDone()
