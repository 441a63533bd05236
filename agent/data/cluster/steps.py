"""The steps that write the cluster's state and images to a repository, and list or forget them."""

from __future__ import annotations

import asyncio
import hashlib
from functools import partial
from pathlib import Path

from agent.data.cluster.core.snapshots import (
    FILTER,
    IMAGE_FILE,
    STATE_FILE,
    build_image_spec,
    build_state_spec,
    read_snapshots,
)
from agent.data.cluster.image_archive import write_image
from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import Restic
from agent.data.safeguards.space import check_space
from agent.data.sandbox.process import VolumeMount
from engine.access.tasks import select_task_images
from engine.volumes.staging import create_staging
from skep.api.errors import Unavailable
from skep.api.types.data.cluster_backups import SHORT_ID_LENGTH, ClusterSnapshot
from skep.api.types.data.volume_steps import (
    BackUpImage,
    BackUpState,
    ForgetClusterSnapshots,
    ListClusterSnapshots,
    RepositoryAccess,
    StageState,
    StepDone,
    build_staging_name,
)
from skep.process.tasks import finish_in_thread


async def back_up_image(env: DataEnv, step: BackUpImage, progress: StepProgress) -> str:
    """Write a snapshot of an image, as a task of its service would get it from this node."""
    images = select_task_images(
        env.containers, step.Image.Grant.Owner, step.Image.Grant.Confinement
    )

    def report(done_bytes: int, _total_bytes: int) -> None:
        progress.done_bytes = done_bytes

    restic, produce = await _open(env, step.Repository), partial(write_image, images, step.Image)
    summary = await restic.back_up_stream(IMAGE_FILE, produce, build_image_spec(step), report)
    return summary.snapshot_id[:SHORT_ID_LENGTH]


async def stage_state(env: DataEnv, step: StageState, _progress: StepProgress) -> StepDone:
    """Write a part of the encrypted state to the operation's staging volume."""
    folder = await _get_staging_folder(env, step.OperationID, empty=not step.Offset)
    await check_space(env, build_staging_name(step.OperationID, 0), len(step.Data))

    def write() -> None:
        (folder / STATE_FILE).touch(0o600)
        with (folder / STATE_FILE).open("r+b") as file:
            file.seek(step.Offset)
            file.write(step.Data)

    await finish_in_thread(write)
    return StepDone()


async def back_up_state(env: DataEnv, step: BackUpState, _progress: StepProgress) -> str:
    """Write a snapshot of the staged state. Unlike a stream, a file cannot end early."""
    folder = await _get_staging_folder(env, step.OperationID, empty=False)
    if await asyncio.to_thread(_hash_file, folder / STATE_FILE) != step.SHA256:
        raise Unavailable("the node has not received all of the cluster's state")
    restic = await _open(env, step.Repository)
    summary = await restic.back_up_folder(VolumeMount(folder), build_state_spec(step))
    return summary.snapshot_id[:SHORT_ID_LENGTH]


async def list_cluster_snapshots(
    env: DataEnv, step: ListClusterSnapshots, _progress: StepProgress
) -> list[ClusterSnapshot]:
    """List the snapshots of states and images."""
    restic = await _open(env, step.Repository)
    if step.MayBePartial:
        return read_snapshots((await restic.list_readable(FILTER)).snapshots)
    return read_snapshots(await restic.list_snapshots(FILTER))


async def forget_cluster_snapshots(
    env: DataEnv, step: ForgetClusterSnapshots, _progress: StepProgress
) -> StepDone:
    """Delete snapshots of states and images. States go first, so that none loses an image."""
    restic, ids = await _open(env, step.Repository), set(step.IDs)
    expired = [s for s in read_snapshots(await restic.list_snapshots(FILTER)) if s.ID in ids]
    await restic.forget([snapshot.ID for snapshot in expired if snapshot.IsState])
    await restic.forget([snapshot.ID for snapshot in expired if not snapshot.IsState])
    return StepDone()


async def _open(env: DataEnv, access: RepositoryAccess) -> Restic:
    restic = Restic(access, env.data_root)
    await restic.open()
    return restic


async def _get_staging_folder(env: DataEnv, operation_id: str, *, empty: bool) -> Path:
    name = await create_staging(env.volumes, operation_id, 0, "", empty=empty)
    return env.volumes.disk.mountpoint(name)


def _hash_file(path: Path) -> str:
    if not path.exists():
        return ""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
