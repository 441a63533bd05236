"""The steps that create, install and discard staging volumes, and that retire old data."""

from __future__ import annotations

import asyncio
import os
from contextlib import ExitStack, suppress
from pathlib import Path, PurePosixPath

from agent.data.env import DataEnv, StepProgress
from agent.data.safeguards.mounts import check_after_stop, check_before_stop
from engine.volumes import rename, staging
from skep.api.errors import Conflict
from skep.api.types.data.volume_steps import (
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
    name = await staging.create_staging(
        env.volumes, step.OperationID, step.Index, step.Owner, empty=True
    )
    for folder in step.Folders:
        await asyncio.to_thread(_create_folder, env.volumes.disk.mountpoint(name), folder)
    return StepDone()


def _create_folder(root: Path, folder: str) -> None:
    """Create a folder in a new volume, with the volume's owner, which may be a remapped root."""
    parts = PurePosixPath(os.path.normpath(folder)).parts
    if folder.startswith("/") or ".." in parts or "\0" in folder:
        raise Conflict(f"the subpath {folder!r} is not inside its volume")
    with ExitStack() as stack:
        parent = os.open(root, os.O_DIRECTORY)
        stack.callback(os.close, parent)
        owner = os.fstat(parent)
        for part in parts:
            with suppress(FileExistsError):
                os.mkdir(part, dir_fd=parent)
            parent = os.open(part, os.O_DIRECTORY | os.O_NOFOLLOW, dir_fd=parent)
            stack.callback(os.close, parent)
            os.fchown(parent, owner.st_uid, owner.st_gid)
            os.fchmod(parent, 0o755)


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
