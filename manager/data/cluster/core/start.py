"""Start a backup of the cluster, on a user's request or when it is due."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.records import record_failure
from manager.data.operations.core.machine import start_operation
from manager.data.repositories.core.access import Repository, find_named_repository
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.backup_settings import find_cron_schedule
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import CLUSTER_STATE, VolumeBackup, backup_record_id
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.scopes import find_stack_scope, get_access_policy
from manager.state.queries.volume_operations import has_unrecovered_volumes
from manager.state.refs import get_cluster
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.backup_repository import CLUSTER_KEY_VARIABLE
from skep.api.errors import InvalidArgument, SkepError
from skep.api.labels.table.backups import BACKUP_CLUSTER
from skep.api.types.data.volume_operations import VolumeOperationKind

_KEY: Final = re.compile(r"SKEPBACKUP-1-[A-Za-z0-9+/_-]{43}=?")
_UNRECOVERED: Final = (
    "warning: this resumes the backup schedules, although some volumes are still on lost nodes: "
    "run `skep node recover --all`"
)


def start_requested_backup(tx: Transaction, name: str, operation_id: str) -> VolumeOperation:
    """Start a backup to the repository in a secret, and resume the schedules after a restore.

    Errors:  InvalidArgument, NotFound.
    """
    operation = _start(tx, name, operation_id)
    if (cluster := get_cluster(tx.clusters)).backups_paused_ns:
        tx.clusters.update(replace(cluster, backups_paused_ns=0))
        if has_unrecovered_volumes(tx):
            return tx.volume_operations.update(replace(operation, notes=[_UNRECOVERED]))
    return operation


def start_due_backup(tx: Transaction, operation_id: str) -> None:
    """Start a backup to the swarm's repository unless one runs, or record why it cannot start."""
    try:
        if not list_active_backups(tx):
            _start(tx, "", operation_id)
    except SkepError as error:
        record_failure(tx, CLUSTER_STATE, "", error.message)


def list_active_backups(state: State) -> list[VolumeOperation]:
    """Return the backups of the cluster that have not ended."""
    operations = state.volume_operations.scan()
    return [o for o in operations if o.is_active and o.kind is VolumeOperationKind.CLUSTER_BACKUP]


def check_repository(state: State, repository: Repository) -> None:
    """Check that a repository may get the cluster's state. Errors: InvalidArgument."""
    name, policy = repository.secret, get_access_policy(state)
    readers = (scope for scope in (policy.Scopes if policy else ()) if name in scope.Secrets)
    if scope := find_stack_scope(state, repository.owner) or next(readers, None):
        raise InvalidArgument(
            f"the scope {scope.Name} can read the secret {name}, which would expose all of the "
            "cluster's secrets to it: use a repository whose secret no scope owns or lists"
        )
    if not _KEY.fullmatch(repository.cluster_key):
        raise InvalidArgument(
            f"the secret {name} has {'an invalid' if repository.cluster_key else 'no'} "
            f"{CLUSTER_KEY_VARIABLE}, which encrypts the cluster's state: add the output of `echo "
            f"{CLUSTER_KEY_VARIABLE}=SKEPBACKUP-1-$(openssl rand -base64 32)` to its file, keep "
            f"the file outside the cluster, and use `skep secret rotate {name} FILE`"
        )


def find_record(state: State) -> VolumeBackup | None:
    """Return the record of the cluster's backups."""
    return state.volume_backups.get(backup_record_id(CLUSTER_STATE))


def build_synced_record(state: State, now_ns: int) -> VolumeBackup | None:
    """Return the record with the schedule of the swarm's label; None if it has that already."""
    schedule = find_cron_schedule(BACKUP_CLUSTER, get_swarm_labels(state))
    record = find_record(state) or VolumeBackup(id=backup_record_id(CLUSTER_STATE))
    if schedule is None:
        # Nothing retries a failure once the schedule has ended.
        ended = replace(record, schedule="", scheduled_ns=0, failure=None)
        return ended if record.schedule else None
    if (record.schedule, record.zone) == (schedule.cron, schedule.zone):
        return None
    return replace(record, schedule=schedule.cron, zone=schedule.zone, scheduled_ns=now_ns)


def sync_record(tx: Transaction) -> None:
    """Store a new, changed or ended schedule."""
    if (record := build_synced_record(tx, tx.now_ns)) is not None:
        (tx.volume_backups.update if find_record(tx) else tx.volume_backups.create)(record)


def _start(tx: Transaction, name: str, operation_id: str) -> VolumeOperation:
    repository = find_named_repository(tx, UNRESTRICTED, name)
    check_repository(tx, repository)
    operation = VolumeOperation(
        id=operation_id, kind=VolumeOperationKind.CLUSTER_BACKUP, repository=repository.secret
    )
    return start_operation(tx, operation)
