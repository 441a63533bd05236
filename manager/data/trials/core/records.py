"""Store the results of trials, and compute when a volume's next trial is due."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.schedule import count_failure
from manager.data.status.core.proof_inputs import compute_inputs_digest, find_proven_ns
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import BackupSettings
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import TrialRecord, VolumeBackup
from manager.state.objects.trial import TrialOutcome
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.volume_ids import find_backup_record
from skep.process.times import MINUTE_NS

# A trial downloads all data, so its retries thin out faster than those of backups.
_RETRY_DELAYS_NS: Final = [10 * MINUTE_NS * 4**n for n in range(6)]


def compute_next_trial_ns(state: State, record: VolumeBackup, settings: BackupSettings) -> int:
    """Return when to start a volume's next trial; 0 for never."""
    schedule = settings.trial_schedule
    if schedule is None or record.last_good is None or record.is_discarded:
        return 0
    trial = record.trial or TrialRecord()
    if (last := trial.obstacle or trial.failure) is None:
        proven_ns = find_proven_ns(state, record)
        return schedule.next_ns(proven_ns) if proven_ns else record.meta.created_ns
    if trial.failed_inputs_digest and not trial.obstacle:
        digest = compute_inputs_digest(state, record.volume, record.owner)
        if digest not in ("", trial.failed_inputs_digest):  # the change may be the repair
            return last.time_ns
    scheduled_ns = schedule.next_ns(last.time_ns)
    retry_ns = last.time_ns + _RETRY_DELAYS_NS[: last.count][-1]
    return scheduled_ns if last.is_cancelled else min(retry_ns, scheduled_ns or retry_ns)


def record_trial(tx: Transaction, operation: VolumeOperation) -> None:
    """Store the result of a trial that has ended, for each of its volumes."""
    assert operation.restore is not None
    assert operation.trial is not None
    for volume in operation.restore.volumes:
        record = find_backup_record(tx, volume.name, operation.owner)
        last, snapshot = record and record.last_good, volume.snapshot
        if record and last and snapshot and last.repository == volume.repository:
            trial = _with_result(record.trial or TrialRecord(), operation, snapshot.ID, tx.now_ns)
            digest = operation.trial.inputs_digests.get(volume.name, "")
            if not (trial.failure or trial.obstacle):
                trial = replace(trial, inputs_digest=digest)
            elif not trial.obstacle and tx.schema >= FIELDS[TrialRecord]["failed_inputs_digest"]:
                trial = replace(trial, failed_inputs_digest=digest)
            tx.volume_backups.update(replace(record, trial=trial))


def record_obstacle(tx: Transaction, record: VolumeBackup, message: str) -> None:
    """Store why a volume's trial could not start."""
    old = record.trial or TrialRecord()
    new = replace(old, obstacle=count_failure(old.obstacle, message, tx.now_ns))
    tx.volume_backups.update(replace(record, trial=new))


def _with_result(
    old: TrialRecord, operation: VolumeOperation, snapshot_id: str, now_ns: int
) -> TrialRecord:
    trial, message = operation.trial, operation.message
    assert trial is not None
    is_refuted = old.has_failed_in_production and old.failed_snapshot_id == snapshot_id
    if is_refuted and old.failure and not any(replica.starts for replica in trial.replicas):
        # Only a start can outweigh a failed start.
        failure = count_failure(old.failure, old.failure.message, now_ns)
        return replace(old, failure=failure, obstacle=None)
    if trial.outcome is TrialOutcome.PROVEN:
        return TrialRecord(
            proven_ns=now_ns, proven_id=snapshot_id, is_files_only=not trial.replicas
        )
    if trial.outcome is TrialOutcome.FAILED:
        failure = count_failure(old.failure, message, now_ns)
        return replace(
            old,
            failure=failure,
            failed_snapshot_id=snapshot_id,
            has_failed_in_production=is_refuted,
            obstacle=None,
        )
    return replace(
        old,
        obstacle=count_failure(old.obstacle, message, now_ns, is_cancelled=operation.is_cancelled),
        is_inconclusive=old.is_inconclusive or trial.outcome is TrialOutcome.INCONCLUSIVE,
        node_id=operation.target_node_id,
    )
