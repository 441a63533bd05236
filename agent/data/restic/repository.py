"""The steps that open, list, prune and check a repository."""

from __future__ import annotations

import asyncio

from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import Restic
from agent.data.restic.core import snapshots
from agent.data.restic.core.failures import PartialListing
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import (
    CheckRepository,
    ForgetSnapshots,
    ListSnapshots,
    OpenRepository,
    PartialSnapshots,
    RepositoryInfo,
    Snapshot,
    StepDone,
)


async def open_repository(
    env: DataEnv, step: OpenRepository, _progress: StepProgress
) -> RepositoryInfo:
    """Return a repository's id. It is created only if no id is expected."""
    restic = Restic(step.Repository, env.data_root)
    return RepositoryInfo(await restic.open(may_create=step.MayCreate))


async def list_snapshots(
    env: DataEnv, step: ListSnapshots, _progress: StepProgress
) -> list[Snapshot] | PartialSnapshots:
    """Return the complete snapshots of all clusters. Errors: PartialListing."""
    restic = Restic(step.Repository, env.data_root)
    await restic.open()
    found, skipped = await restic.list_readable(snapshots.build_volume_filter(step.Volume))
    if skipped and not step.MayBePartial:
        raise PartialListing(skipped)
    complete = await asyncio.to_thread(snapshots.select_complete, found)
    return PartialSnapshots(complete, PartialListing(skipped).message) if skipped else complete


async def forget_snapshots(
    env: DataEnv, step: ForgetSnapshots, _progress: StepProgress
) -> StepDone:
    """Delete volumes' snapshots with their receipts. An unknown id counts as deleted."""
    restic = Restic(step.Repository, env.data_root)
    await restic.open()
    found = await restic.list_snapshots()
    if step.KnownIDs and not found:
        # restic takes a missing folder for an empty one, and its prune would delete all data.
        raise Conflict(
            "the repository lists no snapshot, although it has had backups: put back its folder "
            "`snapshots`, or take a new backup"
        )
    ids = await asyncio.to_thread(snapshots.select_forgotten, found, step.IDs)
    if step.Prune:
        unfinished = await asyncio.to_thread(snapshots.select_unfinished, found, step.WriterID)
        ids += set(unfinished) - set(step.KnownIDs)
    await restic.forget(sorted(set(ids)))
    if step.Prune:
        await restic.prune()
    return StepDone()


async def check_repository(
    env: DataEnv, step: CheckRepository, _progress: StepProgress
) -> StepDone:
    """Check a repository, and read a part of its data back."""
    restic = Restic(step.Repository, env.data_root)
    await restic.open()
    await restic.check(step.Part, step.Parts)
    return StepDone()
