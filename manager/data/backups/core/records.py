"""Keep each volume's record of backups in step with its labels and with its backups."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from itertools import count

from msgspec.structs import replace

from manager.data.backups.core.schedule import count_failure
from manager.data.backups.core.shrinkage import find_last_full
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import BackupSettings
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import CLUSTER_STATE, GoodBackup, VolumeBackup, backup_record_id
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.secret_versions import find_secret
from manager.state.queries.volume_ids import (
    VolumeID,
    find_backup_record,
    find_volume_owner,
    list_volume_copies,
)


def record_success(
    tx: Transaction, volume: str, owner: str, backup: GoodBackup, *, accepts_size: bool = False
) -> VolumeBackup:
    """Store a volume's last good backup, and return its record."""
    record = _get_record(tx, volume, owner)
    is_new_repository = record.last_good and record.last_good.repository != backup.repository
    if is_new_repository or record.is_discarded:
        record = replace(record, trial=None, is_discarded=False)  # earlier trials prove nothing
    if volume != CLUSTER_STATE and tx.schema >= FIELDS[VolumeBackup]["last_full"]:
        record = replace(record, last_full=None if accepts_size else find_last_full(record, backup))
    if volume != CLUSTER_STATE and tx.schema >= FIELDS[VolumeBackup]["latest_date_ns"]:
        record = replace(record, latest_date_ns=max(record.latest_date_ns, backup.time_ns))
    _store(tx, record := replace(record, last_good=backup, failure=None, starts_at_once=False))
    return record


def record_failure(
    tx: Transaction, volume: str, owner: str, message: str, *, is_cancelled: bool = False
) -> None:
    """Store why a volume's backup has failed."""
    record = _get_record(tx, volume, owner)
    failure = count_failure(record.failure, message, tx.now_ns, is_cancelled=is_cancelled)
    _store(tx, replace(record, failure=failure))


def forget_backups(tx: Transaction, snapshot_ids: Collection[str]) -> None:
    """Drop the last good backups whose snapshots are about to be deleted."""
    for record in [*tx.volume_backups]:
        if record.last_good is None or record.last_good.snapshot_id not in snapshot_ids:
            continue
        if record.schedule:  # a deploy has brought the volume back while the prune waited
            tx.volume_backups.update(replace(record, last_good=None, last_full=None, trial=None))
        else:
            tx.volume_backups.remove(record.id)


def needs_sync(state: State, settings: Mapping[VolumeID, BackupSettings]) -> bool:
    """Return whether `sync_records` would change anything."""
    return any(_iter_changes(state, settings, 0)) or any(_iter_unused_repository_ids(state))


def sync_records(tx: Transaction, settings: Mapping[VolumeID, BackupSettings]) -> None:
    """Store new, changed and ended schedules, and remove the records that say nothing any more."""
    for old, new in _iter_changes(tx, settings, tx.now_ns):
        if new is not None:
            _store(tx, new)
        elif old is not None:
            tx.volume_backups.remove(old.id)
    for record_id in [*_iter_unused_repository_ids(tx)]:
        tx.backup_repositories.remove(record_id)


def _iter_changes(
    state: State, settings: Mapping[VolumeID, BackupSettings], now_ns: int
) -> Iterator[tuple[VolumeBackup | None, VolumeBackup | None]]:
    """Yield (old, new) for each record. Store it at once, so that a namesake gets another id."""
    unlabelled = {r.id: r for r in state.volume_backups.scan() if r.volume != CLUSTER_STATE}
    for volume in sorted(settings):
        old = _find_own_record(state, *volume)
        if old is not None:
            unlabelled.pop(old.id, None)
        if (new := _apply_settings(state, old, settings[volume], now_ns)) != old:
            yield old, new
    for _, old in sorted(unlabelled.items()):
        if (new := _apply_settings(state, old, None, now_ns)) != old:
            yield old, new


def _apply_settings(
    state: State, old: VolumeBackup | None, settings: BackupSettings | None, now_ns: int
) -> VolumeBackup | None:
    if settings is not None and (schedule := settings.schedule) is not None:
        record = _get_record(state, settings.volume, settings.owner)
        if (record.schedule, record.zone) == (schedule.cron, schedule.zone):
            return record
        record = replace(record, starts_at_once=_has_lost_last_backup(state, record))
        return replace(record, schedule=schedule.cron, zone=schedule.zone, scheduled_ns=now_ns)
    if old is None:
        return None
    # Nothing retries a failure once the schedule has ended, so it would be reported forever.
    record = replace(old, schedule="", scheduled_ns=0, failure=None) if old.schedule else old
    if settings is not None or list_volume_copies(state, old.volume, old.owner):
        return record if record.last_good or record.failure else None
    # The volume is gone. A restore still finds its repository by the record.
    last = record.last_good
    return (
        replace(record, failure=None) if last and find_secret(state, {}, last.repository) else None
    )


def _has_lost_last_backup(state: State, record: VolumeBackup) -> bool:
    """Return whether a volume exists, and its newest backup has stayed with a former scope."""
    own_ns = record.last_good.time_ns if record.last_good else 0
    return find_volume_owner(state, record.volume, record.owner) is not None and any(
        other.last_good and other.last_good.time_ns > own_ns
        for other in state.volume_backups.by(volume=record.volume)
        if other.former_scope_id and other.owner == record.owner and not other.is_discarded
    )


def _iter_unused_repository_ids(state: State) -> Iterator[str]:
    records = state.backup_repositories.scan()
    return (record.id for record in records if find_secret(state, {}, record.secret) is None)


def _find_own_record(state: State, volume: str, owner: str) -> VolumeBackup | None:
    """Return a volume's record, unless it is that of another scope which shares the volume."""
    record = find_backup_record(state, volume, owner)
    is_own = record and find_stack_scope(state, record.owner) is find_stack_scope(state, owner)
    return record if is_own else None


def _get_record(state: State, volume: str, owner: str) -> VolumeBackup:
    """Return a volume's record, or a new one."""
    if (old := _find_own_record(state, volume, owner)) is not None:
        return replace(old, owner=owner)
    # The first record of a name has the id under which managers of 0.4.0 look for it.
    ids = (backup_record_id(f"{volume}/{n}" if n else volume) for n in count())
    record_id = next(id_ for id_ in ids if id_ not in state.volume_backups)
    return VolumeBackup(id=record_id, volume=volume, owner=owner)


def _store(tx: Transaction, record: VolumeBackup) -> None:
    if record.id in tx.volume_backups:
        tx.volume_backups.update(record)
    else:
        tx.volume_backups.create(record)
