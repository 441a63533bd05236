"""Find the order in which backups were made, since a wrong clock may have dated a snapshot."""

from __future__ import annotations

from manager.data.repositories.core.records import get_writer_id
from manager.orchestrator.claims.core.consumers import State
from manager.state.queries.volume_ids import find_backup_record, list_volume_operations
from skep.api.types.data.volume_steps import Snapshot
from skep.process.times import SECOND_NS, from_api_time


def would_be_recorded(state: State, snapshot: Snapshot, last_good: Snapshot) -> bool:
    """Return whether the record would name this snapshot, had it been taken after `last_good`.

    A restored cluster lacks its original's later records, and each scope has records of its own.
    """
    writers = {(s.WriterID, s.Owner, s.ScopeID, s.PreviewID) for s in (snapshot, last_good)}
    return len(writers) == 1 and snapshot.WriterID == get_writer_id(state) != ""


def is_taken_before(state: State, snapshot: Snapshot, last_good: Snapshot) -> bool:
    """Return whether a snapshot is known to precede the last good backup, despite its date."""
    record = find_backup_record(state, snapshot.Volume, snapshot.Owner)
    # A date beyond all recorded ones may be right: a cluster can be forced anew from a stale log.
    if record is None or from_api_time(snapshot.Time) > record.latest_date_ns:
        return False
    return would_be_recorded(state, snapshot, last_good) and not _may_be_unconfirmed(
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
