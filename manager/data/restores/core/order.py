"""Find the order in which backups were made, since a wrong clock may have dated a snapshot."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.data.repositories.core.records import get_writer_id
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.orchestrator.claims.core.consumers import State
from manager.state.queries.volume_ids import find_backup_record, list_volume_operations
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.types.data.restores import VolumeRestoreRequest
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import SECOND_NS, from_api_time


def mark_postdated(state: State, snapshots: Sequence[StoredSnapshot]) -> list[StoredSnapshot]:
    """Return the snapshots, with a mark on each that only its date puts after the last backup."""
    records = (record.last_good for record in state.volume_backups)
    last_ids = {good.snapshot_id for good in records if good}
    lasts = {
        stored.volume_id: stored
        for stored in snapshots
        if stored.id in last_ids and stored.id == _get_last_good_id(state, stored)
    }

    def is_postdated(stored: StoredSnapshot) -> bool:
        last = lasts.get(stored.volume_id)
        if last is None or last.id == stored.id or stored.time_ns < last.time_ns:
            return False
        if stored.is_in_future and not are_backups_paused(state):
            return True
        return _is_taken_before(state, stored.snapshot, last.snapshot)

    return [replace(stored, is_postdated=is_postdated(stored)) for stored in snapshots]


def sort_as_taken(
    state: State, request: VolumeRestoreRequest, by_date: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    """Sort by sequence, and then by the record, which also knows of snapshots without one.

    The postdated snapshots go before the last good backup, and those of the future first.
    """
    last_id = _get_last_good_id(state, by_date[-1])
    ordered = by_date if request.At else _sort_by_sequence(state, by_date, last_id)
    ordered = sorted(ordered, key=lambda stored: not (stored.is_postdated and stored.is_in_future))
    # With `At`, a last backup whose clock was behind may be from after that time.
    if request.At or not ordered[-1].is_postdated:
        return ordered
    return sorted(ordered, key=lambda stored: stored.id == last_id)


def _sort_by_sequence(
    state: State, by_date: Sequence[StoredSnapshot], last_id: str
) -> Sequence[StoredSnapshot]:
    """Date no snapshot later than one with a higher sequence. Each writer has its own sequence."""
    own_last = (get_writer_id(state), last_id)
    # A cluster that is forced anew from a stale log may continue with a lower sequence.
    tagged = [s for s in by_date if s.snapshot.Sequence and (s.snapshot.WriterID, s.id) != own_last]
    times_ns, limits_ns = dict[str, int](), dict[str, int]()
    for stored in sorted(tagged, key=lambda stored: -stored.snapshot.Sequence):
        writer_id = stored.snapshot.WriterID
        limit_ns = min(stored.time_ns, limits_ns.get(writer_id, stored.time_ns))
        times_ns[stored.id] = limits_ns[writer_id] = limit_ns
    return sorted(by_date, key=lambda s: (times_ns.get(s.id, s.time_ns), s.snapshot.Sequence))


def explain_order(
    state: State,
    by_date: Sequence[StoredSnapshot],
    as_taken: Sequence[StoredSnapshot],
    chosen: StoredSnapshot,
) -> list[str]:
    """Warn if the dates and the record disagree about the newest snapshot."""
    last_id, latest = _get_last_good_id(state, chosen), by_date[-1]
    last = next((stored for stored in by_date if stored.id == last_id), None)
    if latest is not as_taken[-1] and latest.time_ns > chosen.time_ns:
        date = "has a later date than the last backup"
        date = "is dated in the future" if latest.is_in_future else date
        return [f"the snapshot {latest.short_id} {date}, and was skipped"]
    if last is None or last is as_taken[-1] or chosen.time_ns <= last.time_ns:
        return []
    if not _would_be_recorded(state, chosen.snapshot, last.snapshot):
        return []
    return [
        f"the snapshot {chosen.short_id} has a later date than the last good backup, but is older "
        f"if a clock was wrong: `skep volume restore {last.snapshot.Volume} --snapshot "
        f"{last.short_id}` restores that backup"
    ]


def _get_last_good_id(state: State, stored: StoredSnapshot) -> str:
    record = find_backup_record(state, *stored.volume_id)
    return record.last_good.snapshot_id if record and record.last_good else ""


def _would_be_recorded(state: State, snapshot: Snapshot, last_good: Snapshot) -> bool:
    """Return whether the record would name this snapshot, had it been taken after `last_good`.

    A restored cluster lacks its original's later records, and each scope has records of its own.
    """
    writers = {(s.WriterID, s.Owner, s.ScopeID, s.PreviewID) for s in (snapshot, last_good)}
    return len(writers) == 1 and snapshot.WriterID == get_writer_id(state) != ""


def _is_taken_before(state: State, snapshot: Snapshot, last_good: Snapshot) -> bool:
    """Return whether a snapshot is known to precede the last good backup, despite its date."""
    record = find_backup_record(state, snapshot.Volume, snapshot.Owner)
    # A date beyond all recorded ones may be right: a cluster can be forced anew from a stale log.
    if record is None or from_api_time(snapshot.Time) > record.latest_date_ns:
        return False
    return _would_be_recorded(state, snapshot, last_good) and not _may_be_unconfirmed(
        state, snapshot
    )


def _may_be_unconfirmed(state: State, snapshot: Snapshot) -> bool:
    """Return whether a later backup than the last good one may have left this snapshot."""
    volume, time_ns = snapshot.Volume, from_api_time(snapshot.Time)
    backups = [o for o in list_volume_operations(state, volume, snapshot.Owner) if o.backup]
    last_sequence = max((o.sequence for o in backups if o.is_backed_up), default=0)
    attempts = [o for o in backups if o.sequence > last_sequence]
    record = find_backup_record(state, volume, snapshot.Owner)
    if record and record.failure and record.failure.count > sum(not o.is_active for o in attempts):
        return True  # the operation of a failed backup is no longer stored
    # restic keeps only whole seconds.
    return any(
        o.meta.created_ns - SECOND_NS < time_ns <= o.backups[volume].time_ns for o in attempts
    )


def find_taken_ns(state: State, snapshot: Snapshot) -> int:
    """Return a snapshot's time. A step back of the cluster time corrects only the record."""
    record = find_backup_record(state, snapshot.Volume, snapshot.Owner)
    last, time_ns = record.last_good if record else None, from_api_time(snapshot.Time)
    return min(time_ns, last.time_ns) if last and last.snapshot_id == snapshot.ID else time_ns
