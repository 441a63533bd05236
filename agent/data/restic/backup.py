"""The step that backs up a volume.

open ──► Before ──► snapshot of the files, or of a dump ──► After ──► receipt
"""

from __future__ import annotations

import secrets
from typing import Final

from msgspec.structs import replace

from agent.data.commands import CommandFailed
from agent.data.env import DataEnv, StepProgress
from agent.data.restic.client import BackupSummary, Restic
from agent.data.restic.core.failures import IncompleteSnapshot
from agent.data.restic.core.layout import LAYOUT_TAG, SNAPSHOT_TAG
from agent.data.restic.core.snapshots import (
    RECEIPT_FILE,
    SnapshotSpec,
    build_backup_spec,
    build_receipt_spec,
)
from agent.data.restic.files import FileBackup
from agent.data.restic.hooks import BackupCommands, run_hooks
from agent.data.restic.losses import list_backup_losses, survey_volume
from agent.data.restic.process import Write
from agent.data.restic.survey import Survey
from agent.data.safeguards.mounts import check_after_stop, check_before_stop
from engine.volumes.staging import get_plain_volume
from skep.api.errors import Conflict
from skep.api.types.volume_steps import DUMP_FILE, BackUpVolume, Snapshot
from skep.process.tasks import run_both
from skep.process.times import to_api_time

_ATTEMPTS: Final = 3
"""A file that vanishes while restic reads its folder spoils a snapshot. A repetition is short."""
_PASSWORD_WARNING: Final = (
    "the repository's password is not RESTIC_PASSWORD as written, since its $$, backslashes, "  # noqa: S105 - no password
    "comment or trailing blanks were interpreted: write the resulting password in single quotes, "
    "so that plain restic gets it too"
)


async def back_up_volume(env: DataEnv, step: BackUpVolume, progress: StepProgress) -> Snapshot:
    """Write a snapshot, and its receipt if it is complete. A warm-up has no receipt and no id."""
    restic, token = Restic(step.Repository, env.data_root), secrets.token_hex(8)
    spec = build_backup_spec(step, token)
    snapshot = Snapshot(
        ID="",
        Time=to_api_time(spec.time_ns),
        Volume=step.Volume,
        Owner=step.Owner,
        ClusterID=step.ClusterID,
        WriterID=step.WriterID,
        IsDump=bool(step.Dump),
        SetID=step.SetID,
        SetVolumes=step.SetVolumes,
    )
    files = FileBackup(env, restic, step)
    if step.IsWarmUp:
        check_before_stop(env, step.Volume, allows_readers=True)
    await (restic.open() if step.Dump else run_both(restic.open(), files.prepare()))
    if step.IsWarmUp:
        await files.save(spec, progress.update)
        check_before_stop(env, step.Volume, allows_readers=True)
        return snapshot
    warnings, entry_count, layout = list[str](), 0, ""
    async with run_hooks(env, step) as commands:
        if step.Dump:
            summary = await _save_dump(restic, commands, step, spec, progress)
        else:
            summary, found = await _save_files(env, files, step, spec, progress)
            warnings = await list_backup_losses(found)
            entry_count, layout = found.entry_count, found.layout.to_text()
    warnings += [f"the snapshot lacks metadata: {summary.skipped}"] if summary.skipped else []
    warnings += [] if restic.has_literal_password else [_PASSWORD_WARNING]
    size_bytes, file_count = summary.total_bytes_processed, summary.total_files_processed
    receipt = build_receipt_spec(step, token, size_bytes, file_count, entry_count)
    tags = receipt.tags | {SNAPSHOT_TAG: summary.snapshot_id[:8], LAYOUT_TAG: layout}
    _, snapshot_id = await run_both(
        _save_receipt(restic, replace(receipt, tags=tags), summary.snapshot_id),
        restic.find_full_id(summary.snapshot_id),
    )
    progress.update(size_bytes, size_bytes)
    return replace(
        snapshot,
        ID=snapshot_id,
        SizeBytes=size_bytes,
        FileCount=file_count,
        EntryCount=entry_count,
        Warnings=warnings,
    )


async def _save_files(
    env: DataEnv, files: FileBackup, step: BackUpVolume, spec: SnapshotSpec, progress: StepProgress
) -> tuple[BackupSummary, Survey]:
    """Return the summary of a complete snapshot, and the survey of the volume."""
    record, mount = get_plain_volume(env.volumes, step.Volume), env.build_mount(step.Volume)

    async def save() -> BackupSummary:
        for attempt in range(_ATTEMPTS):
            if attempt:
                await files.prepare()
            if not (summary := await files.save(spec, progress.update)).error:
                return summary
        advice = "If the service keeps deleting files, back it up with a dump, hooks or a stop"
        raise IncompleteSnapshot(f"{summary.error}. {advice}")

    if step.IsStopped:
        check_after_stop(env, step.Volume, allows_readers=True)
    result = await run_both(save(), survey_volume(mount))
    if step.IsStopped:
        check_after_stop(env, step.Volume, allows_readers=True)
    if (
        current := env.volumes.store.find(step.Volume)
    ) is None or current.created != record.created:
        raise Conflict(f"the volume {step.Volume} was removed during its backup")
    return result


async def _save_dump(
    restic: Restic,
    commands: BackupCommands,
    step: BackUpVolume,
    spec: SnapshotSpec,
    progress: StepProgress,
) -> BackupSummary:
    async def produce(write: Write) -> None:
        async def count(chunk: bytes) -> None:
            await write(chunk)
            progress.done_bytes += len(chunk)

        progress.done_bytes = 0
        await commands.dump(step.Dump, count)
        if not progress.done_bytes:
            raise CommandFailed("the dump command printed nothing: it must write to stdout")

    summary = await restic.back_up_stream(DUMP_FILE, produce, spec)
    return replace(summary, total_files_processed=1, total_bytes_processed=progress.done_bytes)


async def _save_receipt(restic: Restic, spec: SnapshotSpec, snapshot_id: str) -> None:
    """Write a receipt. Its content, the snapshot's id, is for users of plain restic."""
    await restic.back_up_stream(
        RECEIPT_FILE, lambda write: write(f"{snapshot_id}\n".encode()), spec
    )
