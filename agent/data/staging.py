"""The steps that create, install and discard staging volumes, and that retire old data."""

from __future__ import annotations

import asyncio

from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards.mounts import check_after_stop, check_before_stop
from engine.volumes import rename, staging
from skep.api.errors import Conflict
from skep.api.types.volume_steps import (
    CheckInstall,
    CreateStaging,
    DiscardStaging,
    InstallVolume,
    KeptCopy,
    RetireVolume,
    StepDone,
)
from skep.process import linux


async def create_staging(env: DataEnv, step: CreateStaging, _progress: StepProgress) -> StepDone:
    """Create a staging volume, or empty it."""
    await staging.create_staging(env.volumes, step.OperationID, step.Index, step.Owner, empty=True)
    return StepDone()


async def discard_staging(env: DataEnv, step: DiscardStaging, _progress: StepProgress) -> StepDone:
    """Delete an operation's staging volumes. The runner has ended its other steps."""
    await staging.discard_staging(env.volumes, step.OperationID)
    return StepDone()


async def check_install(env: DataEnv, step: CheckInstall, _progress: StepProgress) -> StepDone:
    """Check that a volume can be installed, and sync the files that a task has written to it."""
    staging.get_plain_volume(env.volumes, step.Source)
    staging.check_not_mounted(env.volumes, step.Source)
    if env.volumes.store.find(step.Name) is not None:
        if not step.MayReplace:
            raise Conflict(f"a volume named {step.Name} exists by now: add --replace")
        staging.get_plain_volume(env.volumes, step.Name)
        if step.IsFinal:
            check_after_stop(env, step.Name)
        else:
            check_before_stop(env, step.Name)
    if not step.IsFinal:
        await asyncio.to_thread(linux.syncfs, env.volumes.disk.mountpoint(step.Source))
    return StepDone()


async def install_volume(env: DataEnv, step: InstallVolume, _progress: StepProgress) -> KeptCopy:
    """Give a staging volume or a kept copy the name of a volume."""
    return KeptCopy(
        await rename.install(env.volumes, step.Source, step.Volume, step.Sequence, step.KeptName)
    )


async def retire_volume(env: DataEnv, step: RetireVolume, _progress: StepProgress) -> KeptCopy:
    """Turn a volume into a kept copy."""
    return KeptCopy(await rename.retire(env.volumes, step.Name, step.Sequence, step.KeptName))
