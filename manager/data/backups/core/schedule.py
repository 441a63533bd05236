"""Compute when backups, checks and prunes are due, and when a failed one is tried again."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.core.cron_schedule import CronSchedule
from manager.state.objects.backup import BackupFailure, BackupRepository, VolumeBackup
from skep.process.times import DAY_NS, HOUR_NS, MINUTE_NS

_FIRST_RETRY_NS: Final = MINUTE_NS
_MAX_RETRY_NS: Final = 4 * HOUR_NS
_MAX_DOUBLINGS: Final = 16


def compute_backup_due_ns(record: VolumeBackup) -> int:
    """Return the first scheduled time that no good backup has met; 0 without a schedule.

    A time in the past means that the backup is running, late or failing. One backup makes up for
    all missed times.
    """
    if not record.schedule:
        return 0
    if record.starts_at_once:
        return record.scheduled_ns
    since_ns = max(record.scheduled_ns, record.last_good.time_ns if record.last_good else 0)
    return _get_schedule(record).next_ns(since_ns)


def compute_next_backup_ns(record: VolumeBackup) -> int:
    """Return when to start a volume's next backup or retry; 0 for never."""
    due_ns = compute_backup_due_ns(record)
    return due_ns and _delay_retry(due_ns, record.failure, _get_schedule(record))


def compute_check_due_ns(record: BackupRepository, schedule: CronSchedule | None) -> int:
    """Return the first scheduled time that no successful check has met; 0 without a schedule."""
    since_ns = max(record.opened_ns, record.check.succeeded_ns)
    return 0 if schedule is None else schedule.next_ns(since_ns)


def compute_next_check_ns(record: BackupRepository, schedule: CronSchedule | None) -> int:
    """Return when to start a repository's next check or retry; 0 for never."""
    due_ns = compute_check_due_ns(record, schedule)
    return due_ns and _delay_retry(due_ns, record.check.failure, schedule)


def compute_next_prune_ns(record: BackupRepository, written_ns: int) -> int:
    """Return when to prune a repository whose newest backup is of `written_ns`; 0 for never.

    It is pruned at most once a day, after a backup, and not while it may be damaged.
    """
    pruned_ns, damage = record.prune.succeeded_ns, record.check.failure
    if written_ns <= pruned_ns or (damage is not None and not damage.is_cancelled):
        return 0
    return _delay_retry(max(pruned_ns, record.opened_ns) + DAY_NS, record.prune.failure, None)


def count_failure(
    previous: BackupFailure | None, message: str, now_ns: int, *, is_cancelled: bool = False
) -> BackupFailure:
    """Return the failure that follows `previous`."""
    count = previous.count + 1 if previous else 1
    return BackupFailure(time_ns=now_ns, message=message, count=count, is_cancelled=is_cancelled)


def _get_schedule(record: VolumeBackup) -> CronSchedule:
    return CronSchedule(cron=record.schedule, zone=record.zone)


def _delay_retry(due_ns: int, failure: BackupFailure | None, schedule: CronSchedule | None) -> int:
    """Back off after a failure, but never past the next scheduled time."""
    if failure is None:
        return due_ns
    delay_ns = min(_FIRST_RETRY_NS << min(failure.count - 1, _MAX_DOUBLINGS), _MAX_RETRY_NS)
    retry_ns = failure.time_ns + delay_ns
    scheduled_ns = schedule.next_ns(failure.time_ns) if schedule else 0
    if failure.is_cancelled:
        return max(due_ns, scheduled_ns or failure.time_ns + DAY_NS)
    return max(due_ns, min(retry_ns, scheduled_ns or retry_ns))
