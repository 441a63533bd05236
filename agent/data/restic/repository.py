"""The steps that open, list, prune and check a repository."""

from __future__ import annotations

import asyncio

from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import Restic
from agent.data.restic.core import snapshots
from skep.api.types.volume_steps import (
    CheckRepository,
    ForgetSnapshots,
    ListSnapshots,
    OpenRepository,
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
) -> list[Snapshot]:
    """Return the complete snapshots of all clusters."""
    restic = Restic(step.Repository, env.data_root)
    await restic.open()
    found = await restic.list_snapshots(snapshots.build_volume_filter(step.Volume))
    return await asyncio.to_thread(snapshots.select_complete, found)


async def forget_snapshots(
    env: DataEnv, step: ForgetSnapshots, _progress: StepProgress
) -> StepDone:
    """Delete volumes' snapshots with their receipts. An unknown id counts as deleted."""
    restic = Restic(step.Repository, env.data_root)
    await restic.open()
    found = await restic.list_snapshots()
    ids = await asyncio.to_thread(snapshots.select_forgotten, found, step.IDs)
    if step.Prune:
        ids += await asyncio.to_thread(snapshots.select_unfinished, found, step.WriterID)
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
