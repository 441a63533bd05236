"""Write a database's dump to a staging volume, for its standby copy or for a data copy."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import BinaryIO

from agent.data.commands import CommandFailed
from agent.data.env import DataEnv, StepProgress
from agent.data.restic.hooks import run_hooks
from agent.data.safeguards.space import stop_at_reserve
from engine.volumes.staging import create_staging
from skep.api.types.data.volume_steps import DUMP_FILE, StageDump, StepDone
from skep.process.tasks import finish_in_thread


async def stage_dump(env: DataEnv, step: StageDump, progress: StepProgress) -> StepDone:
    """Run the dump command between its hooks. Errors: CommandFailed, NoSpaceLeft, OSError."""
    name = await create_staging(
        env.volumes, step.OperationID, step.Index, step.Owner, empty=True, is_background=True
    )
    with await finish_in_thread(_create_file, env.volumes.disk.mountpoint(name)) as file:

        async def write(data: bytes) -> None:
            progress.done_bytes += await finish_in_thread(file.write, data)

        lock = env.dump_locks.setdefault(step.ContainerID, asyncio.Lock())
        async with lock, run_hooks(env, step) as commands:
            await stop_at_reserve(env, name, commands.dump(step.Dump, write))
        await finish_in_thread(file.flush)
    if not progress.done_bytes:
        raise CommandFailed("the dump command printed nothing")
    return StepDone()


def _create_file(directory: Path) -> BinaryIO:
    """Create a dump that all users can read, with the volume's owner, such as a remapped root."""
    owner, file = directory.stat(), (directory / DUMP_FILE).open("xb")
    os.fchown(file.fileno(), owner.st_uid, owner.st_gid)
    os.fchmod(file.fileno(), 0o644)
    return file
