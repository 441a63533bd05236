"""Choose the snapshots that have expired, by the rules of `restic forget`."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final
from zoneinfo import ZoneInfo

from manager.services.core.backup_settings import BackupSettings
from manager.state.objects.backup import VolumeBackup
from manager.state.objects.cluster import Downtime
from manager.state.queries.downtimes import compute_running_ns
from skep.api.labels.table.backups import Retention
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import MAX_SKEW_NS, SECOND_NS, from_api_time

_PERIOD_FORMATS: Final = {
    "hourly": "%Y-%m-%d %H%z",
    "daily": "%Y-%m-%d",
    "weekly": "%G-%V",
    "monthly": "%Y-%m",
    "yearly": "%Y",
}


def select_expired(
    snapshots: Sequence[Snapshot],
    retention: Retention,
    zone: str,
    downtimes: Sequence[Downtime] = (),
) -> list[Snapshot]:
    """Return the snapshots of one volume that no rule keeps.

    The rules count only periods that have a snapshot, and ages from the newest snapshot, so nothing
    expires while backups fail. Nor do snapshots age in the cluster's downtimes. Those with content,
    those with only names, and empty ones are counted apart, so that the backups of a volume that
    has lost its data displace none before them.
    """
    if retention.keeps_all:
        return []
    groups = (
        [snapshot for snapshot in snapshots if snapshot.SizeBytes],
        [snapshot for snapshot in snapshots if not (snapshot.SizeBytes or snapshot.is_empty)],
        [snapshot for snapshot in snapshots if snapshot.is_empty],
    )
    kept = {id_ for group in groups for id_ in _select_kept(group, retention, zone, downtimes)}
    return [snapshot for snapshot in snapshots if snapshot.ID not in kept]


def select_dispensable(
    snapshots: Sequence[Snapshot],
    settings: BackupSettings,
    record: VolumeBackup | None,
    downtimes: Sequence[Downtime],
) -> list[Snapshot]:
    """Return a volume's expired snapshots, but none that only a doubtful backup displaces."""
    trial = record.trial if record and settings.trial_schedule else None
    if trial and trial.failure:
        return []
    full = record.last_full if record else None
    times_ns = {snapshot.ID: from_api_time(snapshot.Time) for snapshot in snapshots}
    full_ns = times_ns.get(full.snapshot_id, full.time_ns) if full else 0
    groups = (
        [snapshot for snapshot in snapshots if times_ns[snapshot.ID] <= full_ns],
        [snapshot for snapshot in snapshots if times_ns[snapshot.ID] > full_ns],
    )
    retention, zone = settings.retention, settings.zone
    expired = (s for group in groups for s in select_expired(group, retention, zone, downtimes))
    needed_ids = (full and full.snapshot_id, trial and trial.proven_id)
    return [snapshot for snapshot in expired if snapshot.ID not in needed_ids]


def is_in_future(snapshot: Snapshot, now_ns: int) -> bool:
    """Return whether a wrong clock has dated a snapshot. It must not displace the later ones."""
    return from_api_time(snapshot.Time) > now_ns + MAX_SKEW_NS


def _select_kept(
    snapshots: Sequence[Snapshot], retention: Retention, zone: str, downtimes: Sequence[Downtime]
) -> set[str]:
    newest_first = sorted(((from_api_time(s.Time), s.ID) for s in snapshots), reverse=True)
    kept = {id_ for _, id_ in newest_first[: max(retention.last, 1)]}
    if retention.within_ns and newest_first:
        ages_ns = {
            id_: compute_running_ns(downtimes, ns, newest_first[0][0]) for ns, id_ in newest_first
        }
        kept |= {id_ for id_, age_ns in ages_ns.items() if age_ns <= retention.within_ns}
    for rule, period_format in _PERIOD_FORMATS.items():
        count: int = getattr(retention, rule)
        newest_by_period: dict[str, str] = {}
        for time_ns, id_ in newest_first:
            if len(newest_by_period) == count:
                break
            time = datetime.fromtimestamp(time_ns // SECOND_NS, ZoneInfo(zone))
            newest_by_period.setdefault(time.strftime(period_format), id_)
        kept.update(newest_by_period.values())
    return kept
