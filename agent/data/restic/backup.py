"""The steps that back up volumes.

open ──► Before ──► snapshot of the files, or of a dump ──► After ──► receipt
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Sequence
from contextlib import AsyncExitStack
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
from skep.api.types.data.volume_steps import DUMP_FILE, BackUpVolume, BackUpVolumes, Snapshot
from skep.process.tasks import run_both
from skep.process.times import to_api_time

_ATTEMPTS: Final = 3
"""A file that vanishes while restic reads its folder spoils a snapshot. A repetition is short."""
_PASSWORD_WARNING: Final = (
    "the repository's password differs from the text of RESTIC_PASSWORD, since its $$, "  # noqa: S105 - no password
    "backslashes, comment or trailing blanks were interpreted: write the resulting password in "
    "single quotes, so that plain restic gets it too"
)


async def back_up_volume(env: DataEnv, step: BackUpVolume, progress: StepProgress) -> Snapshot:
    """Write a snapshot, and its receipt if it is complete. A warm-up has no receipt and no id."""
    if step.IsWarmUp:
        return await _VolumeBackup(env, step, progress).warm_up()
    return (await _back_up(env, [step], progress))[0]


async def back_up_volumes(
    env: DataEnv, step: BackUpVolumes, progress: StepProgress
) -> list[Snapshot]:
    """Write the snapshots of several volumes, while all their hooks are in effect."""
    return await _back_up(env, step.Steps, progress)


async def _back_up(
    env: DataEnv, steps: Sequence[BackUpVolume], progress: StepProgress
) -> list[Snapshot]:
    backups = [_VolumeBackup(env, step, progress) for step in steps]
    for backup in backups:
        await backup.prepare()
    async with AsyncExitStack() as hooks:
        # Lock only now, so that a repository that does not open delays no standby copy's dump.
        for container_id in sorted({step.ContainerID for step in steps} - {""}):
            await hooks.enter_async_context(env.dump_locks.setdefault(container_id, asyncio.Lock()))
        keys = [(step.ContainerID, step.Before, step.After) for step in steps]
        commands = {
            key: await hooks.enter_async_context(run_hooks(env, step))
            for key, step in dict(zip(keys, steps, strict=True)).items()
        }
        for key, backup in zip(keys, backups, strict=True):
            await backup.save(commands[key])
    return [await backup.confirm() for backup in backups]


class _VolumeBackup:
    """One volume's snapshot. Call `warm_up`, or else `prepare`, `save` and `confirm`."""

    def __init__(self, env: DataEnv, step: BackUpVolume, progress: StepProgress) -> None:
        self._env = env
        self._step = step
        self._progress = progress
        self._restic = Restic(step.Repository, env.data_root)
        self._files = FileBackup(env, self._restic, step)
        self._token = secrets.token_hex(8)
        self._spec = build_backup_spec(step, self._token)
        self._layout = ""
        self._snapshot = Snapshot(
            ID="",
            Time=to_api_time(self._spec.time_ns),
            Volume=step.Volume,
            Owner=step.Owner,
            ClusterID=step.ClusterID,
            WriterID=step.WriterID,
            IsDump=bool(step.Dump),
            SetID=step.SetID,
            SetVolumes=step.SetVolumes,
            Architecture="" if step.Dump else step.Architecture,
            Sequence=step.Sequence,
        )

    async def warm_up(self) -> Snapshot:
        """Upload the files, and check that a stop would free the volume."""
        check_before_stop(self._env, self._step.source, allows_readers=True)
        await self.prepare()
        await self._files.save(self._spec, self._progress.update)
        check_before_stop(self._env, self._step.source, allows_readers=True)
        return self._snapshot

    async def prepare(self) -> None:
        """Do all that is possible before the hooks."""
        opening = self._restic.open()
        await (opening if self._step.Dump else run_both(opening, self._files.prepare()))

    async def save(self, commands: BackupCommands) -> None:
        """Write the snapshot."""
        step, spec, progress = self._step, self._spec, self._progress
        warnings, entry_count = list[str](), 0
        if step.Dump:
            summary, warnings = await _save_dump(self._restic, commands, step, spec, progress)
        else:
            summary, found = await _save_files(self._env, self._files, step, spec, progress)
            warnings = await list_backup_losses(found)
            entry_count, self._layout = found.entry_count, found.layout.to_text()
        warnings += [f"the snapshot lacks metadata: {summary.skipped}"] if summary.skipped else []
        warnings += [] if self._restic.has_literal_password else [_PASSWORD_WARNING]
        self._snapshot = replace(
            self._snapshot,
            ID=summary.snapshot_id,
            SizeBytes=summary.total_bytes_processed,
            FileCount=summary.total_files_processed,
            EntryCount=entry_count,
            Warnings=warnings,
        )

    async def confirm(self) -> Snapshot:
        """Write the receipt, and return the snapshot with its full id."""
        saved = self._snapshot
        receipt = build_receipt_spec(
            self._step, self._token, saved.SizeBytes, saved.FileCount, saved.EntryCount
        )
        tags = receipt.tags | {SNAPSHOT_TAG: saved.ID[:8], LAYOUT_TAG: self._layout}
        _, snapshot_id = await run_both(
            _save_receipt(self._restic, replace(receipt, tags=tags), saved.ID),
            self._restic.find_full_id(saved.ID),
        )
        self._progress.update(saved.SizeBytes, saved.SizeBytes)
        return replace(saved, ID=snapshot_id)


async def _save_files(
    env: DataEnv, files: FileBackup, step: BackUpVolume, spec: SnapshotSpec, progress: StepProgress
) -> tuple[BackupSummary, Survey]:
    """Return the summary of a complete snapshot, and the survey of the volume."""
    record, mount = get_plain_volume(env.volumes, step.source), env.build_mount(step.source)

    async def save() -> BackupSummary:
        for attempt in range(_ATTEMPTS):
            if attempt:
                await files.prepare()
            if not (summary := await files.save(spec, progress.update)).error:
                return summary
        advice = "If the service keeps deleting files, back it up with a dump, hooks or a stop"
        raise IncompleteSnapshot(f"{summary.error}. {advice}")

    if step.IsStopped:
        check_after_stop(env, step.source, allows_readers=True)
    result = await run_both(save(), survey_volume(mount))
    if step.IsStopped:
        check_after_stop(env, step.source, allows_readers=True)
    if (
        current := env.volumes.store.find(step.source)
    ) is None or current.created != record.created:
        raise Conflict(f"the volume {step.source} was removed during its backup")
    return result


async def _save_dump(
    restic: Restic,
    commands: BackupCommands,
    step: BackUpVolume,
    spec: SnapshotSpec,
    progress: StepProgress,
) -> tuple[BackupSummary, list[str]]:
    warnings: list[str] = []

    async def produce(write: Write) -> None:
        async def count(chunk: bytes) -> None:
            await write(chunk)
            progress.done_bytes += len(chunk)

        progress.done_bytes = 0
        warnings[:] = await commands.dump(step.Dump, count)
        if not progress.done_bytes:
            raise CommandFailed("the dump command printed nothing: it must write to stdout")

    summary = await restic.back_up_stream(DUMP_FILE, produce, spec)
    summary = replace(summary, total_files_processed=1, total_bytes_processed=progress.done_bytes)
    return summary, warnings


async def _save_receipt(restic: Restic, spec: SnapshotSpec, snapshot_id: str) -> None:
    """Write a receipt. Its content, the snapshot's id, is for users of plain restic."""
    await restic.back_up_stream(
        RECEIPT_FILE, lambda write: write(f"{snapshot_id}\n".encode()), spec
    )
