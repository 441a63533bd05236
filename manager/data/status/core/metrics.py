"""Prometheus gauges of backups and of the checks of their repositories."""

from __future__ import annotations

from manager.data.status.core.problems import get_subject, list_problems
from manager.reporting.metrics import Gauge
from manager.state.core.query import View
from manager.state.objects.backup import BackupFailure, VolumeBackup
from manager.state.queries.volume_ids import find_valid_backup

_LABELS = ("kind", "name")


def build_backup_gauges(view: View, now_ns: int) -> list[Gauge]:
    """Return gauges for each volume that has a schedule or a backup, and for each repository."""
    records = _map_records(view)
    good = {labels: last for labels, r in records.items() if (last := find_valid_backup(view, r))}
    checks = {("repository", record.secret): record.check for record in view.backup_repositories}
    gauges = {
        "last_success_timestamp_seconds": (
            "Unix time of the last good backup; 0 if there is none.",
            {labels: good[labels].time_ns / 1e9 if labels in good else 0 for labels in records},
        ),
        "last_size_bytes": (
            "Size of the data in the last good backup.",
            {labels: float(backup.size_bytes) for labels, backup in good.items()},
        ),
        "failures": (
            "Number of backups that have failed since the last good one.",
            {labels: _count(record.failure) for labels, record in records.items()},
        ),
        "check_last_success_timestamp_seconds": (
            "Unix time of the repository's last good check; 0 if there is none.",
            {labels: check.succeeded_ns / 1e9 for labels, check in checks.items()},
        ),
        "check_failures": (
            "Number of checks of the repository that have failed since the last good one.",
            {labels: _count(check.failure) for labels, check in checks.items()},
        ),
    }
    findings = list_problems(view, now_ns)
    problems = {(f.Kind, f.Name, f.Reason, f.Level.value): 1.0 for f in findings}
    return [
        *(
            Gauge(f"skep_backup_{name}", help_text, [*values.items()], _LABELS)
            for name, (help_text, values) in gauges.items()
        ),
        Gauge(
            "skep_backup_problem",
            "1 for each problem of a backup, a repository, a move or a restore in `skep status`.",
            [*problems.items()],
            (*_LABELS, "reason", "level"),
        ),
    ]


def _map_records(view: View) -> dict[tuple[str, str], VolumeBackup]:
    """Return the records by their labels. A later volume of the same name is `STACK/NAME`."""
    records: dict[tuple[str, str], VolumeBackup] = {}
    for record in sorted(view.volume_backups, key=lambda r: (r.meta.created_ns, r.id)):
        kind, name = get_subject(record.volume).kind, record.volume
        if not record.former_scope_id:
            records[kind, f"{record.owner}/{name}" if (kind, name) in records else name] = record
    return records


def _count(failure: BackupFailure | None) -> float:
    return 0 if failure is None else failure.count
