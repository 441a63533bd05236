"""The step that restores a snapshot into a staging volume."""

from __future__ import annotations

import os
from contextlib import suppress

from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import Restic, can_restore_holes
from agent.data.restic.core.failures import ResticFailed
from agent.data.restic.core.layout import LAYOUT_TAG, SNAPSHOT_TAG, Layout, parse_layout
from agent.data.restic.losses import finish_restore, list_restore_losses
from agent.data.safeguards.space import check_space, stop_at_reserve
from agent.data.sandbox.process import VolumeMount
from engine.volumes.staging import create_staging
from skep.api.errors import Internal, NoSpaceLeft
from skep.api.types.data.volume_steps import DUMP_FILE, FetchSnapshot, Snapshot, StepDone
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
    if step.Snapshot.IsDump:
        await check_space(env, name, step.Snapshot.SizeBytes)
        work = _fetch_dump(restic, step.Snapshot, mount, progress)
    else:
        layout = await _find_layout(restic, step.Snapshot)
        await _check_files_fit(env, name, restic, step.Snapshot, layout)
        work = _fetch_files(restic, step, layout, mount, progress)
    warnings = await stop_at_reserve(env, name, work)
    await finish_in_thread(linux.syncfs, mount.path)
    progress.update(step.Snapshot.SizeBytes, step.Snapshot.SizeBytes)
    return StepDone(warnings)


async def _find_layout(restic: Restic, snapshot: Snapshot) -> Layout | None:
    """Return the layout in a snapshot's receipt. Receipts of release 0.4.0 have none."""
    with suppress(ResticFailed):  # another snapshot's damage must not prevent this restore
        match (await restic.list_readable({SNAPSHOT_TAG: snapshot.ID[:8]})).snapshots:
            case [receipt]:
                return parse_layout(receipt.get_tag(LAYOUT_TAG))
    return None


async def _check_files_fit(
    env: DataEnv, name: str, restic: Restic, snapshot: Snapshot, layout: Layout | None
) -> None:
    """Refuse files that cannot fit. A snapshot's size is too high: it counts holes and links."""
    has_holes, inode_count = await can_restore_holes(), layout.inode_count if layout else 0
    if layout and (has_holes or layout.sparse == []):
        await check_space(env, name, layout.disk_bytes, inode_count)
        return
    try:
        await check_space(env, name, snapshot.SizeBytes, inode_count)
    except NoSpaceLeft:
        least_bytes = await restic.measure(snapshot.ID, "raw-data" if has_holes else "restore-size")
        await check_space(env, name, least_bytes, inode_count)


async def _fetch_files(
    restic: Restic,
    step: FetchSnapshot,
    layout: Layout | None,
    mount: VolumeMount,
    progress: StepProgress,
) -> list[str]:
    has_holes = await restic.restore_folder(step.Snapshot.ID, mount, progress.update)
    found = await finish_restore(
        mount, layout, punches_holes=not has_holes, is_background=step.IsBackground
    )
    _compare(step.Snapshot, "files", found.file_count, step.Snapshot.FileCount)
    return list_restore_losses(found, layout)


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
