"""Decide what the prunes and checks of a repository do, and record their results."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.retention import select_dispensable
from manager.data.backups.core.schedule import count_failure
from manager.data.core.snapshot_sets import map_sets
from manager.data.repositories.core.records import get_writer_id
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.setbacks import keeps_newer_copies
from manager.services.core.backup_settings import list_backup_settings
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import BackupRepository, Upkeep, backup_record_id
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_owners import is_left_behind, is_of_earlier_stack
from manager.state.queries.downtimes import list_downtimes
from manager.state.queries.volume_ids import find_backup_record
from skep.api.types.data.volume_operations import VolumeOperationKind, VolumeOperationPhase
from skep.api.types.data.volume_steps import Snapshot

CHECK_PARTS: Final = 4


def list_expired_ids(state: State, secret: str, snapshots: Sequence[Snapshot]) -> list[str]:
    """Return the snapshots that a prune of the repository in `secret` deletes.

    Only this cluster's snapshots expire, and only while their volume has backup labels that choose
    this repository: the default must not replace the retention of a stack that was removed.
    A set stays as long as one of its snapshots does.
    Nor does a scope's retention apply to the snapshots of the stack's former scope, or any while
    the volume's home is set back.
    """
    writer_id, groups = get_writer_id(state), defaultdict(list)
    for snapshot in snapshots:
        is_inherited = is_left_behind(state, snapshot) or is_of_earlier_stack(state, snapshot)
        if writer_id and snapshot.WriterID == writer_id and not is_inherited:
            groups[snapshot.Volume, snapshot.Owner].append(snapshot)
    sets, expired = map_sets(snapshots), list[str]()
    for volume, settings in list_backup_settings(state).items():
        if settings.repository == secret and not keeps_newer_copies(state, *volume):
            record = find_backup_record(state, *volume)
            select = partial(
                select_dispensable,
                settings=settings,
                record=record,
                downtimes=list_downtimes(state),
            )
            # The parts of an incomplete set age like the others, but displace no whole set.
            whole = [snapshot for snapshot in groups[volume] if not sets[snapshot.ID].missing]
            expired += [snapshot.ID for snapshot in select(whole)]
            expired += [s.ID for s in select(groups[volume]) if sets[s.ID].missing]
    unneeded = {*expired} - {*_iter_needed_ids(state)}
    return [id_ for id_ in expired if unneeded.issuperset(sets[id_].ids)]


def _iter_needed_ids(state: State) -> Iterator[str]:
    """Yield the snapshots that a recovery would take, or that an operation is about to fetch."""
    # The last good backup is not the newest if the clock was set back.
    yield from (r.last_good.snapshot_id for r in state.volume_backups.scan() if r.last_good)
    for claim in state.claims.scan():
        for name, point in claim.restores.items():
            record = find_backup_record(state, name, claim.owner)
            if record and record.last_good and record.last_good.snapshot_id == point.outdated_id:
                yield point.snapshot_id
    for operation in state.volume_operations.scan():
        volumes = operation.restore.volumes if operation.restore and operation.is_active else []
        yield from (volume.snapshot.ID for volume in volumes if volume.snapshot)


def choose_check_part(record: BackupRepository, *, reads_all_data: bool) -> tuple[int, int]:
    """Return (part, parts) for the next check. A part that has failed is read again."""
    return (1, 1) if reads_all_data else (record.check.runs % CHECK_PARTS + 1, CHECK_PARTS)


def record_upkeep(tx: Transaction, operation: VolumeOperation) -> None:
    """Store the result of a prune or a check that has ended."""
    record = tx.backup_repositories.get(backup_record_id(operation.repository))
    if record is None or operation.forgotten_ids:  # such a prune leaves the expired snapshots
        return
    if operation.kind is VolumeOperationKind.CHECK:
        record = replace(record, check=_with_result(record.check, operation, tx.now_ns))
    else:
        record = replace(record, prune=_with_result(record.prune, operation, tx.now_ns))
    tx.backup_repositories.update(record)


def _with_result(upkeep: Upkeep, operation: VolumeOperation, now_ns: int) -> Upkeep:
    if operation.phase is VolumeOperationPhase.COMPLETED:
        return Upkeep(succeeded_ns=now_ns, runs=upkeep.runs + 1)
    failure = count_failure(
        upkeep.failure, operation.message, now_ns, is_cancelled=operation.is_cancelled
    )
    if operation.is_cancelled and upkeep.failure is not None:  # the damage is still there
        failure = replace(upkeep.failure, time_ns=now_ns, count=failure.count)
    return replace(upkeep, failure=failure)
