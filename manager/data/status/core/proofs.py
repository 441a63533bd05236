"""Find the backups that have failed their trial restore, are not proven, or have shrunk."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.data.backups.core.shrinkage import describe_shrinkage
from manager.reporting.finding import FindingSubject, is_recent
from manager.services.core.backup_settings import find_backup_settings
from manager.state.core.query import View
from manager.state.objects.backup import BackupFailure, TrialRecord, VolumeBackup
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import find_valid_backup, is_backup_outdated
from skep.api.access.redaction import hide_in_text
from skep.api.behavior_changes.v0_5_data import DOUBTFUL_BACKUP_FINDINGS
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level

_REPORTED_INTERRUPTIONS: Final = 3


def check_proof(
    view: View, record: VolumeBackup, subject: FindingSubject, now_ns: int
) -> Iterator[Finding]:
    """Yield the doubts about a volume's good backups. Without a schedule, they last for a day."""
    name, trial, last = record.volume, record.trial, find_valid_backup(view, record)
    if last is None or record.former_scope_id:
        return

    def is_current(failure: BackupFailure) -> bool:
        return is_recent(failure.time_ns, now_ns) or bool(
            find_backup_settings(view, name, record.owner).trial_schedule
        )

    is_outdated = bool(record.last_full or (trial and trial.failure)) and is_backup_outdated(
        view, record
    )
    back_up = f"skep volume backup {name}"
    retry = f"{back_up} && " * is_outdated + f"skep volume trial {name}"
    if trial and trial.failure and is_current(trial.failure):
        kind = "restore" if trial.has_failed_in_production else "trial restore"
        message = f"the {kind} of its snapshot {trial.failed_snapshot_id[:8]} has failed: "
        message += hide_in_text(trial.failure.message)
        yield subject.report(Level.ERROR, "trial-failed", message, retry)
    elif trial and trial.obstacle and _is_lasting(trial) and is_current(trial.obstacle):
        message = f"its last trial restore was inconclusive: {hide_in_text(trial.obstacle.message)}"
        yield subject.report(Level.WARNING, "backup-unproven", message, retry)
    if is_change_disabled(view, DOUBTFUL_BACKUP_FINDINGS):
        return
    is_relevant = record.schedule or is_recent(last.time_ns, now_ns)
    if record.last_full and is_relevant and not last.is_empty:  # `backup-empty` reports that
        message, command = describe_shrinkage(record), f"skep volume backups {name}"
        if is_outdated:
            message, command = "its last backup has shrunk, and is from before its restore", back_up
        yield subject.report(Level.WARNING, "backup-shrunk", message, command)


def _is_lasting(trial: TrialRecord) -> bool:
    count = trial.obstacle.count if trial.obstacle else 0
    return trial.is_inconclusive or count >= _REPORTED_INTERRUPTIONS
