"""Remember that a snapshot has failed, and keep a restore from choosing a doubtful one unasked."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from manager.data.backups.core.schedule import count_failure
from manager.data.restores.core.snapshots import SHORT_ID_LENGTH
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import TrialRecord
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import find_backup_record
from skep.api.behavior_changes.v0_5_data import DOUBTFUL_SNAPSHOTS
from skep.api.errors import Conflict
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.api.types.tasks import TaskState
from skep.process.times import from_api_time


def iter_doubts(state: State, volumes: Iterable[RestoredVolume]) -> Iterator[str]:
    """Name the snapshots that have failed a restore, or were taken after the data had shrunk."""
    for snapshot in filter(None, (volume.snapshot for volume in volumes)):
        if (record := find_backup_record(state, snapshot.Volume, snapshot.Owner)) is None:
            continue
        subject = f"the snapshot {snapshot.ID[:SHORT_ID_LENGTH]} of {snapshot.Volume}"
        full = record.last_full
        if record.trial and record.trial.failed_snapshot_id == snapshot.ID:
            yield f"{subject} has failed a trial or a restore"
        time_ns = from_api_time(snapshot.Time)
        if full and snapshot.SizeBytes < full.size_bytes and time_ns > full.time_ns:
            short_id = full.snapshot_id[:SHORT_ID_LENGTH]
            yield f"{subject} is much smaller than the earlier snapshot {short_id}"


def list_standby_doubts(state: State, source: str, owner: str) -> list[str]:
    """Return a warning for a standby copy that may share the loss which the backups show."""
    record = find_backup_record(state, source, owner)
    if record is None or record.last_full is None:
        return []
    short_id = record.last_full.snapshot_id[:SHORT_ID_LENGTH]
    return [
        f"the backups of {source} have shrunk, so its standby copy may lack data too: `skep volume "
        f"restore {source} --replace --snapshot {short_id}` restores the last full backup"
    ]


def explain_refusal(state: State, volumes: Iterable[RestoredVolume]) -> str:
    """Return why the user must confirm these snapshots; "" if there is no need."""
    is_disabled = is_change_disabled(state, DOUBTFUL_SNAPSHOTS)
    return "" if is_disabled else "; ".join(iter_doubts(state, volumes))


def check_doubts(state: State, request: VolumeRestoreRequest, restore: Restore) -> None:
    """Refuse to replace data with a doubtful snapshot that was not named. Errors: Conflict."""
    if request.Snapshot or not request.Replace:
        return
    if doubts := explain_refusal(state, restore.volumes):
        raise Conflict(
            f"{doubts}: choose a snapshot from `skep volume backups {request.Volume}`, and name it "
            "with --snapshot"
        )


def record_failed_start(tx: Transaction, restore: Restore, cause: str) -> None:
    """Mark a volume's last backup as failed, if its own services have not started on it."""
    for volume in restore.volumes:
        record, snapshot = find_backup_record(tx, volume.name, volume.owner), volume.snapshot
        if record and record.last_good and snapshot and record.last_good.snapshot_id == snapshot.ID:
            old = record.trial or TrialRecord()
            trial = replace(
                old,
                failure=count_failure(old.failure, cause, tx.now_ns),
                failed_snapshot_id=snapshot.ID,
                has_failed_in_production=True,
                obstacle=None,
            )
            tx.volume_backups.update(replace(record, trial=trial))


def record_failed_loads(tx: Transaction, restore: Restore) -> None:
    """Withdraw the proof of each volume whose dump has failed to load, which makes a trial due.

    The trial decides, since the cause may be the node, or a dump other than the last backup.
    """
    for volume in restore.volumes:
        load = volume.load if volume.snapshot or volume.standby else None  # not an upgrade's
        task = tx.tasks.get(load.task_id) if load else None
        if task is not None and task.status.State is TaskState.FAILED:
            record = find_backup_record(tx, volume.name, volume.owner)
            if record and record.trial:
                tx.volume_backups.update(replace(record, trial=replace(record.trial, proven_ns=0)))
