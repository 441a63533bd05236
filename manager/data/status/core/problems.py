"""Find the backups that are failing, late or empty, the failed checks, and stuck operations."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.data.backups.core.schedule import compute_backup_due_ns, compute_check_due_ns
from manager.data.operations.core.machine import is_installing
from manager.data.status.core.proofs import check_proof
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.orchestrator.core.cron_schedule import CronSchedule
from manager.reporting.finding import FindingSubject, is_recent
from manager.services.core.backup_settings import find_cron_schedule
from manager.state.core.query import View
from manager.state.objects.backup import (
    CLUSTER_STATE,
    BackupFailure,
    BackupRepository,
    GoodBackup,
    VolumeBackup,
)
from manager.state.objects.volume_operation import STALL_MINUTES, VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import find_valid_backup, list_volume_operations
from manager.state.queries.volume_operations import are_backups_paused, has_unrecovered_volumes
from skep.api.access.redaction import hide_in_text
from skep.api.anonymous_volumes import is_any_anonymous_volume_name
from skep.api.behavior_changes.v0_5_data import DOUBTFUL_BACKUP_FINDINGS
from skep.api.labels.table.backups import BACKUP_CHECK
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.process.times import (
    DAY_NS,
    HOUR_NS,
    MINUTE_NS,
    SECOND_NS,
    format_whole_seconds,
)

LATE_AFTER_NS: Final = 30 * MINUTE_NS
STUCK_AFTER_NS: Final = 2 * MINUTE_NS
_CHECK_LATE_AFTER_NS: Final = DAY_NS
_MAX_RUN_NS: Final = 12 * HOUR_NS
_FAILURES_OF_AN_ERROR: Final = 3
_BACKUP_KINDS: Final = (VolumeOperationKind.BACKUP, VolumeOperationKind.CLUSTER_BACKUP)


def list_problems(view: View, now_ns: int) -> list[Finding]:
    """Return the problems of the visible backups, repositories and operations."""
    records = (record for record in view.volume_backups if not record.former_scope_id)
    backups = [f for r in records for f in list_backup_problems(view, r, now_ns)]
    repositories = [
        f for record in view.backup_repositories for f in _check_repository(view, record, now_ns)
    ]
    operations = [_report_stuck(o) for o in view.volume_operations if is_stuck(o, now_ns)]
    if not is_change_disabled(view, DOUBTFUL_BACKUP_FINDINGS):
        operations += [_report_stalled(o) for o in view.volume_operations if _is_stalled_backup(o)]
    return [*_check_pause(view), *backups, *repositories, *operations]


def _check_pause(view: View) -> Iterator[Finding]:
    if are_backups_paused(view) and any(record.schedule for record in view.volume_backups):
        message = (
            "scheduled backups have been paused since the restore: recover the volumes, and then "
            "back up"
        )
        command = "skep cluster backup --repository"
        if has_unrecovered_volumes(view):
            message, command = f"{message} with `{command}`", "skep node recover --all"
        yield get_subject(CLUSTER_STATE).report(Level.ERROR, "backups-paused", message, command)


def get_subject(volume: str, owner: str = "") -> FindingSubject:
    """Return the subject of the findings about a volume's backups, or about the cluster's."""
    return FindingSubject("cluster" if volume == CLUSTER_STATE else "volume", volume, stack=owner)


def list_backup_problems(view: View, record: VolumeBackup, now_ns: int) -> list[Finding]:
    """Return the problems of a volume's backups and of their trials, errors first."""
    proofs = check_proof(view, record, get_subject(record.volume, record.owner), now_ns)
    findings = filter(None, [check_backup(view, record, now_ns), *proofs])
    return sorted(findings, key=lambda finding: finding.Level is not Level.ERROR)


def check_backup(view: View, record: VolumeBackup, now_ns: int) -> Finding | None:
    """Return the worst problem of a volume's backups. Without a schedule, it lasts for a day."""
    subject, last = get_subject(record.volume, record.owner), find_valid_backup(view, record)
    failure = _drop_cancelled(record.failure)
    is_cluster, due_ns = record.volume == CLUSTER_STATE, compute_backup_due_ns(record)
    back_up = (
        "skep cluster backup --repository" if is_cluster else f"skep volume backup {record.volume}"
    )
    is_late = due_ns > 0 and now_ns > _compute_deadline_ns(view, record, due_ns)
    if failure is not None and (record.schedule or is_recent(failure.time_ns, now_ns)):
        is_error = is_late or (bool(record.schedule) and failure.count >= _FAILURES_OF_AN_ERROR)
        failed = "the last backup has" if failure.count == 1 else f"{failure.count} backups have"
        message = f"{failed} failed, and {_describe_last_backup(last)}: "
        message += hide_in_text(failure.message)
        level = Level.ERROR if is_error else Level.WARNING
        return subject.report(level, "backup-failed", message, back_up)
    if is_late:
        due = format_whole_seconds(due_ns)
        message = f"the backup of {due} is late, and {_describe_last_backup(last)}"
        return subject.report(Level.ERROR, "backup-late", message, back_up)
    is_relevant = last is not None and (record.schedule or is_recent(last.time_ns, now_ns))
    # Images declare volumes that always stay empty, beside the one with the data.
    may_be_empty = is_cluster or (
        last
        and last.set_id
        and not record.last_full
        and is_any_anonymous_volume_name(record.volume)
    )
    if last is not None and is_relevant and last.is_empty and not may_be_empty:
        cause = "the dump command printed nothing" if last.is_dump else "the volume has no data"
        message = f"the backup of {format_whole_seconds(last.time_ns)} is empty: {cause}"
        command = f"skep volume backups {record.volume}"
        return subject.report(Level.WARNING, "backup-empty", message, command)
    return None


def _describe_last_backup(last: GoodBackup | None) -> str:
    """Return a clause with the time of the last good backup."""
    if last is None:
        return "there is no good one"
    return f"the last good one is from {format_whole_seconds(last.time_ns)}"


def _compute_deadline_ns(view: View, record: VolumeBackup, due_ns: int) -> int:
    """Return when a backup is late. One that began in time may run until the next is due."""
    deadline_ns, operations = due_ns + LATE_AFTER_NS, view.unfiltered.volume_operations
    is_running = any(
        operation.is_active
        and operation.kind in _BACKUP_KINDS
        and record.volume in (operation.volumes or [CLUSTER_STATE])
        and operation.meta.created_ns <= deadline_ns
        for operation in (
            list_volume_operations(view, record.volume, record.owner)
            if record.volume
            else operations
        )
    )
    if not is_running:
        return deadline_ns
    next_ns = CronSchedule(cron=record.schedule, zone=record.zone).next_ns(due_ns)
    return max(deadline_ns, min(next_ns, due_ns + _MAX_RUN_NS))


def _check_repository(view: View, record: BackupRepository, now_ns: int) -> Iterator[Finding]:
    subject, name = FindingSubject("repository", record.secret), record.secret
    command = f"skep volume check {name}"
    due_ns = compute_check_due_ns(record, find_cron_schedule(BACKUP_CHECK, get_swarm_labels(view)))
    if failure := _drop_cancelled(record.check.failure):
        message = "its check has failed, so a restore may fail too: "
        message += hide_in_text(failure.message)
        yield subject.report(Level.ERROR, "repository-check-failed", message, command)
    elif 0 < due_ns < now_ns - _CHECK_LATE_AFTER_NS:
        message = f"its check of {format_whole_seconds(due_ns)} is late"
        yield subject.report(Level.WARNING, "repository-check-late", message, command)
    if failure := _drop_cancelled(record.prune.failure):
        message = f"expired snapshots cannot be deleted: {hide_in_text(failure.message)}"
        command = f"skep volume check --prune {name}"
        yield subject.report(Level.WARNING, "repository-prune-failed", message, command)


def _drop_cancelled(failure: BackupFailure | None) -> BackupFailure | None:
    """Return a failure unless it is only a user's cancellation, which may make its subject late."""
    return None if failure is None or (failure.is_cancelled and failure.count == 1) else failure


def is_stuck(operation: VolumeOperation, now_ns: int) -> bool:
    """Return whether an operation has kept tasks from running for far longer than announced."""
    announced_ns = operation.upgrade.stop_s * SECOND_NS if operation.upgrade else 0
    limit_ns = STUCK_AFTER_NS + 2 * announced_ns
    return operation.holds_claims and now_ns - operation.stopped_ns > limit_ns


def _report_stuck(operation: VolumeOperation) -> Finding:
    message = f"its {operation.noun} has kept its tasks stopped since "
    message += format_whole_seconds(operation.stopped_ns)
    message += f": {hide_in_text(operation.message)}" if operation.message else ""
    # After the switch, a cancel may start the tasks on a mix of old and new data.
    is_safe = not is_installing(operation)
    command = "skep volume " + (f"cancel {operation.id[:12]}" if is_safe else "operations")
    subject = get_subject(next(iter(operation.volumes), CLUSTER_STATE), operation.owner)
    return subject.report(Level.ERROR, "operation-stuck", message, command)


def _is_stalled_backup(operation: VolumeOperation) -> bool:
    is_preparing = operation.phase is VolumeOperationPhase.PREPARING
    return operation.is_stalled and is_preparing and operation.kind is VolumeOperationKind.BACKUP


def _report_stalled(operation: VolumeOperation) -> Finding:
    message = f"its backup has made no progress for over {STALL_MINUTES} minutes: "
    message += hide_in_text(operation.message)
    subject = get_subject(operation.volumes[0], operation.owner)
    return subject.report(Level.WARNING, "backup-stalled", message, "skep volume operations")
