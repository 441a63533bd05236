"""The step that restores a snapshot into a staging volume."""

from __future__ import annotations

import os

from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import Restic
from agent.data.restic.losses import list_restore_losses, survey_volume
from agent.data.safeguards.space import check_space, stop_at_reserve
from agent.data.sandbox.process import VolumeMount
from engine.volumes.staging import create_staging
from skep.api.errors import Internal
from skep.api.types.volume_steps import DUMP_FILE, FetchSnapshot, Snapshot, StepDone
from skep.process import linux
from skep.process.tasks import finish_in_thread


async def fetch_snapshot(env: DataEnv, step: FetchSnapshot, progress: StepProgress) -> StepDone:
    """Fill an empty staging volume, compare it with the snapshot's receipt, and sync it."""
    restic = Restic(step.Repository, env.data_root, is_background=step.IsBackground)
    await restic.open()
    name = await create_staging(
        env.volumes,
        step.OperationID,
        step.Index,
        step.Owner,
        empty=True,
        is_background=step.IsBackground,
    )
    mount = env.build_mount(name, is_writable=True)
    progress.update(0, step.Snapshot.SizeBytes)
    fetch = _fetch_dump if step.Snapshot.IsDump else _fetch_files
    await check_space(env, name, step.Snapshot.SizeBytes)
    warnings = await stop_at_reserve(env, name, fetch(restic, step.Snapshot, mount, progress))
    await finish_in_thread(linux.syncfs, mount.path)
    progress.update(step.Snapshot.SizeBytes, step.Snapshot.SizeBytes)
    return StepDone(warnings)


async def _fetch_files(
    restic: Restic, snapshot: Snapshot, mount: VolumeMount, progress: StepProgress
) -> list[str]:
    has_holes = await restic.restore_folder(snapshot.ID, mount, progress.update)
    found = await survey_volume(mount, punches_holes=not has_holes)
    _compare(snapshot, "files", found["file_count"], snapshot.FileCount)
    return list_restore_losses(found)


async def _fetch_dump(
    restic: Restic, snapshot: Snapshot, mount: VolumeMount, progress: StepProgress
) -> list[str]:
    with await finish_in_thread((mount.path / DUMP_FILE).open, "xb") as file:

        async def write(chunk: bytes) -> None:
            progress.done_bytes += await finish_in_thread(file.write, chunk)

        await restic.read_stream(snapshot.ID, DUMP_FILE, write)
        await finish_in_thread(file.flush)
        os.fchmod(file.fileno(), 0o644)
        os.fchown(file.fileno(), *(mount.id_maps.root if mount.id_maps else (0, 0)))
    _compare(snapshot, "bytes", progress.done_bytes, snapshot.SizeBytes)
    return []


def _compare(snapshot: Snapshot, unit: str, actual: int, expected: int) -> None:
    if actual != expected:
        raise Internal(
            f"the snapshot {snapshot.ID[:8]} has {actual} {unit}, but its backup had {expected}: "
            "restore another one"
        )
