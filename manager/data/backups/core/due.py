"""Start the backups, prunes and checks that are due. Each start is decided in its transaction."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from manager.data.backups.core.members import locate_backup_source
from manager.data.backups.core.plan import build_backup
from manager.data.backups.core.records import record_failure
from manager.data.backups.core.schedule import (
    compute_next_backup_ns,
    compute_next_check_ns,
    compute_next_prune_ns,
)
from manager.data.backups.core.sets import SetMember, find_backup_set
from manager.data.core.groups import index_slots
from manager.data.operations.core.machine import find_conflict, start_operation
from manager.data.repositories.core.access import load_repository
from manager.data.repositories.core.queue import is_node_busy, list_working, select_users
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import BackupSettings, find_cron_schedule
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import BackupRepository
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.volume_ids import VolumeID, find_backup_record, list_volume_operations
from skep.api.errors import SkepError
from skep.api.labels.table.backups import BACKUP_CHECK
from skep.api.types.data.volume_operations import VolumeOperationKind as Kind
from skep.process.times import HOUR_NS

_MAX_UPKEEP_DELAY_NS: Final = 6 * HOUR_NS
"""How long a prune or a check waits for an idle repository. Once started, it can delay backups."""


def start_due_backups(
    tx: Transaction,
    volumes: list[BackupSettings],
    labelled: Mapping[VolumeID, BackupSettings],
    new_id: Callable[[], str],
) -> None:
    """Start the due backups of these volumes, except those whose volume or node is busy."""
    working, index = list_working(tx), None
    for settings in volumes:
        record = find_backup_record(tx, settings.volume, settings.owner)
        if record is None or not 0 < compute_next_backup_ns(record) <= tx.now_ns:
            continue
        # A move or a restore may have the volume on two nodes, or on none.
        others = list_volume_operations(tx, *settings.volume_id)
        if any(other.is_active and not other.is_clone for other in others):
            continue
        try:
            location = locate_backup_source(tx, settings.volume, owner=settings.owner)
            if is_node_busy(tx, working, location.node_id, settings.owner):
                continue
            index = index_slots(tx) if index is None else index
            members = find_backup_set(tx, SetMember(settings, location), labelled, index)
            backup = build_backup(tx, members, new_id())
        except SkepError as error:
            record_failure(tx, settings.volume, settings.owner, error.message)
            continue
        if find_conflict(tx, backup) is None:
            working.append(start_operation(tx, backup))


def map_next_upkeep_ns(state: State, record: BackupRepository) -> Mapping[Kind, int]:
    """Return when a repository is to be pruned and checked next; a kind is absent for never."""
    backups = (volume.last_good for volume in state.volume_backups.scan())
    written_ns = max((b.time_ns for b in backups if b and b.repository == record.secret), default=0)
    schedule = find_cron_schedule(BACKUP_CHECK, get_swarm_labels(state))
    times_ns = {
        Kind.PRUNE: compute_next_prune_ns(record, written_ns),
        Kind.CHECK: compute_next_check_ns(record, schedule),
    }
    return {kind: time_ns for kind, time_ns in times_ns.items() if time_ns}


def start_due_upkeep(tx: Transaction, record_id: str, operation_id: str) -> None:
    """Start a repository's prune or check, if one is due and the repository is idle."""
    if (record := tx.backup_repositories.get(record_id)) is None:
        return
    times_ns = map_next_upkeep_ns(tx, record)
    kind = min(times_ns, key=times_ns.__getitem__, default=None)
    if kind is None or times_ns[kind] > tx.now_ns:
        return
    users = [o for o in list_working(tx) if record.secret in o.repositories]
    with suppress(SkepError):  # the operation fails, and reports it
        users = select_users(tx, list_working(tx), load_repository(tx, record.secret))
    is_overdue = tx.now_ns - times_ns[kind] > _MAX_UPKEEP_DELAY_NS
    if not any(user.kind in (Kind.PRUNE, Kind.CHECK) or not is_overdue for user in users):
        operation = VolumeOperation(
            id=operation_id, kind=kind, owner=record.owner, repository=record.secret
        )
        start_operation(tx, operation)
