"""Record which data a user has chosen for a volume, so that no recovery undoes the choice."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from manager.data.restores.core.progress import get_restore
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.restore import RestoredVolume, RestorePoint
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.volume_ids import find_backup_record


def read_points(state: State, operation: VolumeOperation) -> dict[str, RestorePoint]:
    """Return the restore points in an operation's claims, by volume."""
    claims = filter(None, map(state.claims.get, operation.claim_ids))
    return {name: point for claim in claims for name, point in claim.restores.items()}


def write_points(
    tx: Transaction, operation: VolumeOperation, points: Mapping[str, RestorePoint]
) -> None:
    """Replace the restore points in an operation's claims."""
    for claim in filter(None, map(tx.claims.get, operation.claim_ids)):
        restores = {name: points[name] for name in claim.sources if name in points}
        if restores != claim.restores and tx.schema >= FIELDS[Claim]["restores"]:
            tx.claims.update(replace(claim, restores=restores))


def record_points(tx: Transaction, operation: VolumeOperation) -> None:
    """Outdate the earlier backups and copies of the volumes that a restore switches."""
    restore, points = get_restore(operation), read_points(tx, operation)
    given_up = [RestoredVolume(name=name, owner=operation.owner) for name in restore.given_up]
    for volume in (*restore.volumes, *given_up):
        # A recovery takes only a copy whose data has grown from that of the valid backups.
        # The dumps from before an upgrade load into the new version.
        if ((volume.copy or volume.standby) and restore.is_source_lost) or operation.upgrade:
            point = points.get(volume.name, RestorePoint())
        else:
            record = find_backup_record(tx, volume.name, volume.owner)
            point = RestorePoint(
                backups_ns=tx.now_ns,
                outdated_id=record.last_good.snapshot_id if record and record.last_good else "",
                snapshot_id=volume.snapshot.ID if volume.snapshot else "",
            )
        points[volume.name] = replace(point, copies_ns=tx.now_ns)
    write_points(tx, operation, points)


def select_valid(
    snapshots: Sequence[StoredSnapshot], point: RestorePoint, last_good_id: str
) -> list[StoredSnapshot]:
    """Return a volume's snapshots since its last restore, or else the source of that restore."""
    # Ids decide where they can, since a clock may have been set back.
    earlier_ids = {point.outdated_id, point.snapshot_id}
    until_ns = max([point.backups_ns, *(s.time_ns for s in snapshots if s.id in earlier_ids)])
    later = [s for s in snapshots if s.time_ns > until_ns or s.id in {last_good_id} - earlier_ids]
    if last_good_id in earlier_ids:
        later = [s for s in later if not s.is_postdated]
    if any(not (s.origin or s.missing or s.is_set_empty) for s in later):
        return later
    chosen = [replace(s, origin="", missing=()) for s in snapshots if s.id == point.snapshot_id]
    return [*chosen, *later]
