"""The steps that create, install and discard staging volumes, and that retire old data."""

from __future__ import annotations

from agent.data.env import DataEnv, StepProgress
from engine.volumes import rename, staging
from skep.api.types.volume_steps import (
    CreateStaging,
    DiscardStaging,
    InstallVolume,
    KeptCopy,
    RetireVolume,
    StepDone,
)


async def create_staging(env: DataEnv, step: CreateStaging, _progress: StepProgress) -> StepDone:
    """Create a staging volume, or empty it."""
    await staging.create_staging(env.volumes, step.OperationID, step.Index, step.Owner, empty=True)
    return StepDone()


async def discard_staging(env: DataEnv, step: DiscardStaging, _progress: StepProgress) -> StepDone:
    """Delete an operation's staging volumes. The runner has ended its other steps."""
    await staging.discard_staging(env.volumes, step.OperationID)
    return StepDone()


async def install_volume(env: DataEnv, step: InstallVolume, _progress: StepProgress) -> KeptCopy:
    """Give a staging volume or a kept copy the name of a volume."""
    return KeptCopy(
        await rename.install(env.volumes, step.Source, step.Volume, step.Sequence, step.KeptName)
    )


async def retire_volume(env: DataEnv, step: RetireVolume, _progress: StepProgress) -> KeptCopy:
    """Turn a volume into a kept copy."""
    return KeptCopy(await rename.retire(env.volumes, step.Name, step.Sequence, step.KeptName))
